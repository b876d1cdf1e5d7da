/** A worker that gives the rhythm of the WebSocket. Browsers slow the timers of a hidden page, but not its workers'. */
setInterval(() => self.postMessage(null), 250);
