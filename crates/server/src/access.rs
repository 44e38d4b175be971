//! The access file: who may do what.

use ticketrail_api::{Access, Rules};
use ticketrail_input::document::Node;
use ticketrail_input::text;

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

/// No error quotes a text in the place of a hash or a list: it may be a token.
fn parse(file: &[u8]) -> anyhow::Result<Rules> {
    Ok(Node::from_toml(&text::decode(file)?)?.read()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_line_and_shows_no_token() {
        let error =
            parse(b"[identities.shop]\nallow = []\ntokens = [\"my-secret\"]\n").expect_err("no hash").to_string();
        assert!(
            error.starts_with("line 3: identities.shop.tokens: expected the hash of a token")
                && !error.contains("my-secret"),
            "{error}"
        );
        let error = parse(b"[identities.shop]\ntokens = \"my-secret\"\n").expect_err("no list").to_string();
        assert_eq!(error, "line 2: identities.shop.tokens: expected a list, but got a text");
        assert!(parse(b"").is_err_and(|error| error.to_string().contains("nobody could do anything")));
    }
}
