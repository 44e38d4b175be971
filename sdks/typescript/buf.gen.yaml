version: v2
clean: true
inputs:
  - directory: ../../proto
    # Only what the SDK calls.
    types:
      - ticketrail.v1.AdminService.GetQueue
      - ticketrail.v1.ClusterService.GetCluster
      - ticketrail.v1.CommitService.Commit
      - ticketrail.v1.QueueService.Cancel
      - ticketrail.v1.QueueService.Enqueue
      - ticketrail.v1.QueueService.Extend
      - ticketrail.v1.QueueService.Get
      - ticketrail.v1.QueueService.Receive
      - ticketrail.v1.QueueService.Reschedule
      - ticketrail.v1.QueueService.Settle
      - ticketrail.v1.SagaService.CancelSaga
      - ticketrail.v1.SagaService.CompleteStep
      - ticketrail.v1.SagaService.GetSaga
      - ticketrail.v1.SagaService.StartSaga
      - ticketrail.v1.ScheduleService.DeleteSchedule
      - ticketrail.v1.ScheduleService.GetSchedule
      - ticketrail.v1.ScheduleService.ListSchedules
      - ticketrail.v1.ScheduleService.PauseSchedule
      - ticketrail.v1.ScheduleService.PutSchedule
      - ticketrail.v1.ScheduleService.ResumeSchedule
      - ticketrail.v1.ScheduleService.TriggerSchedule
      - ticketrail.v1.TopicService.Publish
plugins:
  - local: protoc-gen-es
    out: target/generated/proto
    opt: [target=ts, import_extension=js]
    # A file that has none of the types above counts as an import, although it is one of ours.
    include_imports: true
