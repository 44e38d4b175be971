//! `rail token`: a new token for the access file of the servers.

use clap::Args;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};

/// The length of a token, in bytes. 256 random bits cannot be guessed.
const BYTES: usize = 32;

#[derive(Debug, Args)]
pub(crate) struct TokenArgs {}

/// A new token.
#[derive(Serialize)]
struct NewToken {
    token: String,
    hash: String,
}

impl Card for NewToken {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![("token", self.token.clone()), ("hash", self.hash.clone())]
    }
}

pub(crate) fn run(_: TokenArgs, format: Format) -> Result<Exit, Failure> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|error| {
        Failure::plain(Exit::Failed, format!("expected random bytes from the operating system, but {error}"))
    })?;
    let token = base16ct::lower::encode_string(&bytes);
    let hash = format!("sha256:{}", base16ct::lower::encode_string(&Sha256::digest(&token)));
    output::card(format, &NewToken { token, hash })?;
    output::say("give the token to one program or user; add its hash to the access file of each server");
    Ok(Exit::Ok)
}
