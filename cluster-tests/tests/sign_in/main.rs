//! Single sign-on against a real OpenID provider: the API, the console in a browser behind nginx, and `rail login`.

mod console;
mod login;
mod scene;
mod streams;
mod tokens;
