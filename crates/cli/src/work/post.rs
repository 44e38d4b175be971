//! `rail work --url`: posts a message to a web service, and translates the answer.

use std::error::Error;
use std::io;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap};
use hyper::{Request, StatusCode};
use ticketrail_client::{Output, Task, TaskContext, TaskError};
use tokio::time::timeout;

use super::endpoint::Endpoint;
use super::{OUTPUT, TEXT, metadata, request_headers, vouched};
use crate::{clock, output};

/// A request that takes longer is logged.
const SLOW_REQUEST: Duration = Duration::from_secs(60);
/// How long the body of an answer that is no success is read. It only explains the status.
const EXPLANATION: Duration = Duration::from_secs(2);
/// The longest `Retry-After` that is honoured. More is likelier a mistake, such as a time in place of a duration.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The statuses to which the user has given a meaning.
pub(super) struct Statuses {
    /// No attempt had an effect.
    pub(super) no_effect: Vec<u16>,
    /// The service is down.
    pub(super) unavailable: Vec<u16>,
}

/// Posts one message, and logs the request if it is slow.
pub(super) async fn post(
    endpoint: &Endpoint,
    statuses: &Statuses,
    task: Task,
    context: &TaskContext,
) -> Result<Output, TaskError> {
    let id = task.message.id.clone();
    let mut response = pin!(exchange(endpoint, statuses, task, context));
    if let Ok(done) = timeout(SLOW_REQUEST, &mut response).await {
        return done;
    }
    output::say(format!("{id}: no response from {} after {SLOW_REQUEST:?}; still waiting", endpoint.place()));
    response.await
}

async fn exchange(
    endpoint: &Endpoint,
    statuses: &Statuses,
    task: Task,
    context: &TaskContext,
) -> Result<Output, TaskError> {
    let place = endpoint.place();
    let request = request_headers::add(Request::post("/"), &metadata::of(&task, context))
        // Some servers demand it also for an empty body.
        .header(header::CONTENT_LENGTH, task.message.body.len())
        .body(Full::new(task.message.body.clone()))
        .map_err(|error| TaskError::retry("REQUEST", format!("expected a message that HTTP can carry, but {error}")))?;
    // The service may have done the work, and the message may be what has brought it down.
    let broken = |error: &(dyn Error + 'static)| {
        TaskError::retry("NO_ANSWER", format!("expected a whole answer from {place}, but {}", cause(error)))
    };
    let (head, mut body) = match endpoint.send(request).await {
        Ok(answer) => answer.into_parts(),
        Err(error) if error.is_connect() => {
            return Err(TaskError::unavailable(format!("expected to connect to {place}, but {}", cause(&error))));
        }
        Err(error) => return Err(broken(&error)),
    };
    let mut bytes = Vec::new();
    if !head.status.is_success() {
        let _ = timeout(EXPLANATION, read(&mut body, &mut bytes, TEXT)).await;
        let delay = retry_after(&head.headers, clock::wall());
        context.retry_after(delay.unwrap_or_default());
        let error = judge(head.status, &bytes[..bytes.len().min(TEXT)], delay, &statuses.unavailable);
        return Err(vouched(error, statuses.no_effect.contains(&head.status.as_u16()), context));
    }
    let has_length = [header::CONTENT_LENGTH, header::TRANSFER_ENCODING].iter().any(|it| head.headers.contains_key(it));
    match read(&mut body, &mut bytes, OUTPUT).await {
        // Such a body ends with its connection, and many servers close that without a word of TLS.
        Err(error) if !has_length && is_eof(&error) => {}
        Err(error) => return Err(broken(&error)),
        Ok(()) => {}
    }
    let too_long = || format!("expected an answer of at most {OUTPUT} bytes, which is the output, but it has more");
    match &task.saga {
        // An undo has no output.
        Some(step) if step.undo => Ok(Output::default()),
        _ if bytes.len() <= OUTPUT => Ok(Output::from(bytes)),
        // Later steps need it. The step has had its effect, so this is no rejection.
        Some(_) => Err(TaskError::unsendable_output(too_long())),
        None => {
            output::say(format!("{}: acked without an output: {}", task.message.id, too_long()));
            Ok(Output::default())
        }
    }
}

/// Reads a body to its end, or until there are more than `most` bytes.
async fn read(body: &mut Incoming, bytes: &mut Vec<u8>, most: usize) -> hyper::Result<()> {
    while bytes.len() <= most
        && let Some(frame) = body.frame().await
    {
        bytes.extend(frame?.into_data().unwrap_or_default());
    }
    Ok(())
}

fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, innermost)
}

fn cause(error: &(dyn Error + 'static)) -> String {
    innermost(error).to_string()
}

fn is_eof(error: &hyper::Error) -> bool {
    innermost(error).downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::UnexpectedEof)
}

/// Translates a status that is no success.
fn judge(status: StatusCode, body: &[u8], delay: Option<Duration>, unavailable: &[u16]) -> TaskError {
    let code = format!("HTTP_{}", status.as_u16());
    let body = String::from_utf8_lossy(body);
    let text = match body.trim() {
        // To follow it could turn the POST into a GET, or take the credentials to another host.
        _ if status.is_redirection() => {
            format!("{status}: redirects are not followed, so give --url the final address")
        }
        "" => status.to_string(),
        body => format!("{status}: {body}"),
    };
    match status.as_u16() {
        status if matches!(status, 429 | 503) || unavailable.contains(&status) => TaskError::unavailable(text),
        // A proxy gives the other 4xx by itself, such as 404 during a deployment, or 401 while a credential rotates.
        400 | 422 => TaskError::permanent(code, text),
        _ => TaskError::Retry { code, text, delay: delay.filter(|delay| !delay.is_zero()) },
    }
}

/// Reads `Retry-After`: seconds, or a date. A date counts from the service's own clock if the answer shows that.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let date = |text| httpdate::parse_http_date(text).ok();
    let said = text(header::RETRY_AFTER)?;
    let delay = match said.parse::<f64>() {
        Ok(seconds) if seconds >= 0.0 => Duration::try_from_secs_f64(seconds).unwrap_or(RETRY_AFTER_MAX),
        Ok(_) => return None,
        Err(_) => date(said)?.duration_since(text(header::DATE).and_then(date).unwrap_or(now)).unwrap_or_default(),
    };
    Some(delay.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_400_and_422_are_final() {
        for status in 300..600 {
            let error = judge(StatusCode::from_u16(status).unwrap(), b"", None, &[]);
            match status {
                400 | 422 => assert!(matches!(error, TaskError::Permanent { .. }), "{status}"),
                429 | 503 => assert!(matches!(error, TaskError::Unavailable { .. }), "{status}"),
                _ => assert!(matches!(error, TaskError::Retry { .. }), "{status}"),
            }
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:00 GMT").expect("a date");
        let seconds = |lines: &[(&'static str, &str)]| {
            let header = |(name, value): &(&'static str, &str)| (name.parse().unwrap(), value.parse().unwrap());
            retry_after(&lines.iter().map(header).collect(), now).map(|delay| delay.as_secs_f64())
        };
        for (said, expected) in [
            ("120", Some(120.0)),
            ("1.5", Some(1.5)),
            ("99999999999999999999999", Some(86_400.0)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(37.0)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(37.0)),
            ("Sun Nov  6 08:49:37 1994", Some(37.0)),
            ("Sun, 06 Nov 1994 08:00:00 GMT", Some(0.0)),
            ("-1", None),
            ("NaN", None),
            ("soon", None),
        ] {
            assert_eq!(seconds(&[("retry-after", said)]), expected, "{said}");
        }
        let ahead = [("date", "Sun, 06 Nov 1994 09:00:00 GMT"), ("retry-after", "Sun, 06 Nov 1994 09:00:05 GMT")];
        assert_eq!(seconds(&ahead), Some(5.0));
    }
}
