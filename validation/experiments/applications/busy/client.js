// Usage: node client.js PLAN
//
// PLAN is a JSON file with a sorted list of [time in ms, port, path]. The client sends each request at its time,
// whether or not earlier requests have got a response. It then prints the p99 of how late it sent them, in ms.
const fs = require('fs');
const net = require('net');

const plan = JSON.parse(fs.readFileSync(process.argv[2]));
const startMs = performance.now();
const idleByPort = {};
const latenessMs = [];
let unfinished = plan.length;

function finishRequest() {
  if (--unfinished > 0) return;
  latenessMs.sort((a, b) => a - b);
  console.log(latenessMs[Math.floor(0.99 * latenessMs.length)].toFixed(1));
  process.exit();
}

// Opens a connection that joins `idle` after each response. Every body is `ok`.
function connect(port, idle) {
  const socket = net.connect({ port, host: '127.0.0.1', noDelay: true });
  socket.on('data', data => {
    if (/^HTTP\/1.1 (?!200)/.test(data)) throw new Error(`a request to port ${port} has failed`);
    if (!data.includes('ok')) return;
    idle.push(socket);
    finishRequest();
  });
  socket.on('end', () => {
    throw new Error(`the proxy on port ${port} has closed a connection`);
  });
  return socket;
}

function sendDueRequests() {
  const nowMs = performance.now() - startMs;
  while (latenessMs.length < plan.length) {
    const [atMs, port, path] = plan[latenessMs.length];
    if (atMs > nowMs) return setTimeout(sendDueRequests, atMs - nowMs);

    latenessMs.push(nowMs - atMs);
    const idle = (idleByPort[port] ??= []);
    const socket = idle.pop() ?? connect(port, idle);
    socket.write(`GET ${path} HTTP/1.1\r\nHost: app\r\n\r\n`);
  }
}

sendDueRequests();
