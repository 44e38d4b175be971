//! Connections of each port, and why the server closed them.

use super::page::{Family, Labels};
use crate::connections::{Connections, Ports, Why};

pub(super) fn families(ports: &Ports) -> [Family; 8] {
    let labels = |port: &Connections| -> Labels { vec![("port", port.port.name().to_owned())] };
    let closed = ports.all().into_iter().flat_map(|port| {
        Why::ALL.map(|why| {
            let mut labels = labels(port);
            labels.push(("reason", why.name().to_owned()));
            (labels, port.closed(why))
        })
    });
    [
        Family::gauges(
            "ticketrail_connections",
            "Open connections.",
            ports.all().map(|port| (labels(port), port.open())),
        ),
        Family::gauges(
            "ticketrail_connections_max",
            "The connection limit; beyond it, idle connections are closed to admit new ones.",
            ports.all().map(|port| (labels(port), port.room())),
        ),
        Family::counters(
            "ticketrail_connections_accepted",
            "Connections that the server has accepted.",
            ports.all().map(|port| (labels(port), port.accepted())),
        ),
        Family::counters(
            "ticketrail_connections_closed",
            "Connections that the server has closed: made_room and full at the connection limit; silent and idle for inactivity; memory near the memory limit.",
            closed,
        ),
        Family::counters(
            "ticketrail_connections_overflowed",
            "How often a connection has moved to the threads for busy connections, because it or its address used much CPU time.",
            ports.all().map(|port| (labels(port), port.overflowed())),
        ),
        Family::gauge(
            "ticketrail_grpc_unsent_bytes",
            "Bytes of responses that their clients have not read.",
            ports.memory.unsent_bytes(),
        ),
        Family::gauge(
            "ticketrail_grpc_partial_bytes",
            "Bytes of requests that have not arrived in full.",
            ports.memory.partial_bytes(),
        ),
        Family::gauge(
            "ticketrail_memory_limit_bytes",
            "The memory limit of the control group, or the machine's memory if that is less. The limits for clients follow it.",
            ports.memory.limit(),
        ),
    ]
}
