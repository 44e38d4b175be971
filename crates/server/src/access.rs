//! The access file: who may do what.

use anyhow::{Context as _, anyhow};
use ticketrail_api::{Access, Rules};

use crate::config::Config;
use crate::reload::Files;

/// The rules of the access file. `None`: there is none, and every client may do everything.
pub(crate) async fn open(config: &Config, files: &Files) -> anyhow::Result<Option<Access>> {
    if config.access_file.as_os_str().is_empty() {
        return Ok(None);
    }
    let what = "the access file (access_file)";
    let rules = files.follow("access_file", what, vec![config.access_file.clone()], |files| parse(&files.concat()));
    Ok(Some(Access::new(rules.await?)))
}

/// Leaves out the line and the string that the parser's errors quote: they may have a token in place of its hash.
fn parse(text: &[u8]) -> anyhow::Result<Rules> {
    let text = std::str::from_utf8(text).context("expected text in UTF-8")?;
    toml::from_str(text).map_err(|error| {
        let line = error.span().and_then(|span| text.get(..span.start)).map(|before| before.matches('\n').count() + 1);
        let quoted = error.message().strip_prefix("invalid type: string ");
        let message = match quoted.and_then(|rest| rest.rsplit_once(", expected ")) {
            Some((_, expected)) => format!("expected {expected}, but got a string"),
            None => error.message().to_owned(),
        };
        match line {
            Some(line) => anyhow!("line {line}: {message}"),
            None => anyhow!("{message}"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_line_and_shows_no_token() {
        let error =
            parse(b"[identities.shop]\nallow = []\ntokens = [\"my-secret\"]\n").expect_err("no hash").to_string();
        assert!(error.starts_with("line 3: expected the hash of a token") && !error.contains("my-secret"), "{error}");
        let error = parse(b"[identities.shop]\ntokens = \"my-secret\"\n").expect_err("no list").to_string();
        assert_eq!(error, "line 2: expected a sequence, but got a string");
        assert!(parse(b"").is_err_and(|error| error.to_string().contains("nobody could do anything")));
    }
}
