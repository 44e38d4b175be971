package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.StepRecord.State;
import java.time.Instant;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Which saga the records of a step belong to. Once a saga's retention is over, its id can start another one: the first keeps the
 * plain keys, and each later one gets its own. All times are milliseconds since the Unix epoch.
 *
 * @param first the start of the saga that has the plain keys; 0 for one whose records have no owner row
 * @param latest the start of the newest saga with this id
 * @param created when the owner row was created, on the inbox's clock
 * @param checksum of the newest saga's input
 */
record Owner(long first, long latest, long created, long checksum) {
    /** How far the inbox's clock may be behind the cluster's. It matters only for records without an owner. */
    private static final long SKEW = 3_600_000;
    private static final Pattern ENCODED = Pattern.compile("(\\d{1,18}) (\\d{1,18}) (\\d{1,18})(?: (\\d{1,18}))?");
    private static final String REUSED = "expected the input of the earlier saga with this id, which this one may repeat, but it has another; "
            + "if it is a new saga, start it with another id";

    /** The start of a saga, and the earliest start of one that it repeats, if it was resent. */
    private record Start(long at, boolean isResent, long since, long until, long checksum) {
        boolean mayRepeat(Owner owner) {
            return isResent && owner.latest != at && since <= owner.latest && owner.latest <= until;
        }

        /** Whether it may be a repeat with a changed input, or a new saga. */
        boolean isAmbiguous(Owner owner) {
            return mayRepeat(owner) && owner.checksum != checksum;
        }

        /** The start that its records go by. It is the same before and after the saga has entered the owner row. */
        long origin(Owner owner) {
            return mayRepeat(owner) && !isAmbiguous(owner) ? owner.latest : at;
        }
    }

    /** Gives a delivery the keys of its saga, and changes the record of its step. */
    static StepRecord.Changed changeOwn(StepRecord.Store records, SagaDelivery saga, StepRecord.Change change) {
        var work = saga.task.delivery.getSaga();
        saga.task.keySuffix = "";
        // The saga of a TestTask has no start.
        if (!work.hasStartedAt()) {
            return records.change(saga.forwardKey(), change);
        }
        Start start = new Start(Wire.instant(work.getStartedAt()).toEpochMilli(), work.hasRepeatsSince(),
                Wire.instant(work.hasRepeatsSince() ? work.getRepeatsSince() : work.getStartedAt()).toEpochMilli(),
                Wire.instant(work.getRepeatsUntil()).toEpochMilli(), Integer.toUnsignedLong(work.getInputChecksum()));
        Owner owner = enter(records, saga, start, false);
        // The undo of a refused step has keys of its own, and leaves the earlier saga's record alone.
        if (start.isAmbiguous(owner) && !work.getUndo()) {
            throw TaskException.permanent("SAGA_ID_REUSED", REUSED);
        }
        if (start.origin(owner) == owner.first) {
            // A record that is older than its owner row, and than the saga itself, is that of an earlier saga.
            // One that has failed is as good as none.
            long earliest = Math.min(owner.created, start.since - SKEW);
            Predicate<StepRecord> isTaken = record -> record.state() != State.NEW
                    && record.state() != State.FAILED
                    && record.changedAt().toEpochMilli() < earliest;
            StepRecord.Changed plain =
                    records.change(saga.forwardKey(), (before, now) -> isTaken.test(before) ? before : change.apply(before, now));
            if (!isTaken.test(plain.record())) {
                return plain;
            }
            owner = enter(records, saga, start, true);
        }
        saga.task.keySuffix = "@" + start.origin(owner);
        return records.change(saga.forwardKey(), change);
    }

    private static Owner enter(StepRecord.Store records, SagaDelivery saga, Start start, boolean isTaken) {
        StepRecord.Changed entered = records.change(saga.key("saga"), (before, now) -> {
            Owner known = of(before, start, now);
            if (!start.mayRepeat(known) && start.at > known.latest) {
                known = new Owner(known.first, start.at, known.created, start.checksum);
            }
            ByteString result =
                    ByteString.copyFromUtf8((isTaken ? 0 : known.first) + " " + known.latest + " " + known.created + " " + known.checksum);
            return new StepRecord(State.DONE, false, 1, result, null, now);
        });
        return of(entered.record(), start, entered.now());
    }

    private static Owner of(StepRecord row, Start start, Instant now) {
        Matcher numbers = ENCODED.matcher(row.result() == null ? "" : row.result().toStringUtf8());
        return numbers.lookingAt()
                ? new Owner(Long.parseLong(numbers.group(1)), Long.parseLong(numbers.group(2)), Long.parseLong(numbers.group(3)),
                          numbers.group(4) == null ? 0 : Long.parseLong(numbers.group(4)))
                : new Owner(start.at, start.at, now.toEpochMilli(), start.checksum);
    }
}
