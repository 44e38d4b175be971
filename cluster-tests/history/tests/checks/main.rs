//! For each check histories by hand: that it must pass, and that it must flag, in words.

mod each;
mod events;
mod groups;
mod hand;
mod keys;
mod whole;
