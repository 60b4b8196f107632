// Usage: node server.js PORT WORKERS
//
// Each request waits in a FIFO queue for one of WORKERS, and then sleeps for the `sleep_ms` in its query.
// 0 workers are no limit.
const http = require('http');

const [port, workers] = process.argv.slice(2).map(Number);
const queue = [];
let free = workers || Infinity;

function startWaitingRequests() {
  while (free > 0 && queue.length > 0) {
    const { sleepMs, response } = queue.shift();
    free--;
    setTimeout(() => {
      response.end('ok');
      free++;
      startWaitingRequests();
    }, sleepMs);
  }
}

function handle(request, response) {
  const query = new URLSearchParams(request.url.split('?')[1]);
  queue.push({ sleepMs: Number(query.get('sleep_ms')), response });
  startWaitingRequests();
}

http.createServer({ keepAliveTimeout: 90000 }, handle).listen(port, '127.0.0.1');
