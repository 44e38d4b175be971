// A sign-out deletes cookies, which ends no open stream and clears no page. So the other tabs load again, and ask for a sign-in.
"use strict";

// The channel's name has the console's path, because one host may serve several clusters.
const script = /** @type {HTMLScriptElement} */ (document.currentScript);
const tabs = new BroadcastChannel(new URL(script.src).pathname);
if (document.getElementById("signed-out")) tabs.postMessage(null);
// Unlike a reload, this sends no form again.
else if (document.querySelector(".person")) tabs.onmessage = () => location.replace(location.href.split("#")[0]);
