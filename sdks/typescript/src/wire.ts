// The generated code. Nothing of it may appear in the public API.

export { AdminService } from "../target/generated/proto/ticketrail/v1/admin_service_pb.js";
export { ClusterService } from "../target/generated/proto/ticketrail/v1/cluster_service_pb.js";
export * from "../target/generated/proto/ticketrail/v1/commit_service_pb.js";
export * from "../target/generated/proto/ticketrail/v1/common_pb.js";
export * from "../target/generated/proto/ticketrail/v1/message_pb.js";
export * from "../target/generated/proto/ticketrail/v1/queue_service_pb.js";
export * from "../target/generated/proto/ticketrail/v1/saga_service_pb.js";
export * from "../target/generated/proto/ticketrail/v1/schedule_service_pb.js";
export * from "../target/generated/proto/ticketrail/v1/topic_service_pb.js";
