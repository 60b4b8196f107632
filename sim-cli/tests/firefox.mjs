// Opens the web UI, the website and a report in Firefox, through WebDriver BiDi. Run it with
// `cargo xtask firefox`, which also saves a screenshot of each in `target/firefox`.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const LBSIM = 'target/release/lbsim';
const OUT = path.resolve('target/firefox');
const TIMEOUT = { timeout: 120_000 };

/** Firefox contacts its maker's services. A proxy on a closed port keeps that traffic on this machine. */
const PREFERENCES = {
  'network.proxy.type': 1,
  'network.proxy.http': '127.0.0.1',
  'network.proxy.http_port': 9,
  'network.proxy.ssl': '127.0.0.1',
  'network.proxy.ssl_port': 9,
  'network.proxy.allow_bypass': false,
  'network.proxy.failover_direct': false,
  'network.dns.forceResolve': '127.0.0.1',
};

const children = [];
const responses = new Map();
const errors = [];
let socket;
let context;

/** Starts a program, and resolves to the first address that it prints on `output`. */
async function start(program, args, output = 'stdout') {
  const child = spawn(program, args);
  children.push(child);
  for await (const line of createInterface(child[output])) {
    const [address] = /(ws|http):\/\/127\.0\.0\.1[^\s)]*/.exec(line) ?? [];
    if (address) return address;
  }
  throw new Error(`${program} printed no address`);
}

async function call(method, params) {
  const [id, response] = [responses.size, Promise.withResolvers()];
  responses.set(id, response);
  socket.send(JSON.stringify({ id, method, params }));
  const { result, message } = await response.promise;
  assert.ok(result, message);
  return result;
}

/** Evaluates `expression` in the page, and resolves to its primitive value. */
async function run(expression) {
  const { result, exceptionDetails } = await call('script.evaluate', {
    expression,
    target: { context },
    awaitPromise: true,
  });
  assert.equal(exceptionDetails?.text, undefined, expression);
  return result.value;
}

async function wait(condition) {
  while (!(await run(`Boolean(${condition})`))) await sleep(100);
}

const open = url => call('browsingContext.navigate', { context, url, wait: 'complete' });

/** Saves a screenshot, and checks what must hold on every page. */
async function finish(name) {
  const { data } = await call('browsingContext.captureScreenshot', { context, origin: 'document' });
  fs.writeFileSync(`${OUT}/${name}.png`, data, 'base64');
  assert.equal(await run('scrollsSideways()'), false);
  assert.deepEqual(errors.splice(0), []);
}

before(async () => {
  fs.rmSync(OUT, { recursive: true, force: true });
  fs.mkdirSync(`${OUT}/profile`, { recursive: true });
  const lines = Object.entries(PREFERENCES).map(
    pair => `user_pref(${JSON.stringify(pair).slice(1, -1)});`,
  );
  fs.writeFileSync(`${OUT}/profile/user.js`, lines.join('\n'));

  const args = ['--headless', '--remote-debugging-port=0', '--profile', `${OUT}/profile`];
  socket = new WebSocket(`${await start('firefox-esr', args, 'stderr')}/session`);
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data);
    if (message.params?.level === 'error') errors.push(message.params.text);
    responses.get(message.id)?.resolve(message);
  };
  await new Promise(resolve => (socket.onopen = resolve));

  await call('session.new', { capabilities: {} });
  await call('session.subscribe', { events: ['log.entryAdded'] });
  ({ context } = await call('browsingContext.create', { type: 'tab' }));
  await call('browsingContext.setViewport', { context, viewport: { width: 1366, height: 768 } });
}, TIMEOUT);

after(() => {
  socket?.close();
  for (const child of children) child.kill();
});

/** Opens `url` with the functions that the tests in Chromium use. */
async function openWithProbes(url) {
  await open(url);
  await run(fs.readFileSync('sim-cli/tests/all/browser/probes.js', 'utf8'));
}

test('the web UI injects a fault, and compares the policies', TIMEOUT, async () => {
  await openWithProbes(await start(LBSIM, ['ui', 'herd', '--no-open']));
  await wait('isSettled()');
  await run("pauseAt(5); $('#servers-faults button').click()");
  await wait("animation.events.length && $('#results td')");
  assert.match(await run("textAt(5.5, '.sentence')"), /^Server 0 is down/);
  await finish('ui');
});

test('the website simulates the first step of the tour', TIMEOUT, async () => {
  const args = '-u -m http.server 0 --bind 127.0.0.1 --directory target/site'.split(' ');
  await openWithProbes(await start('python3', args));
  await wait('showsStep(0)');
  assert.ok(await run('animation.results[0].metrics.ok.mean > 0'));
  await finish('site');
});

test('a report draws its charts, and plays its animation', TIMEOUT, async () => {
  const args = 'run --servers 8 --policy round_robin,adaptive --fault crash --out'.split(' ');
  execFileSync(LBSIM, [...args, `${OUT}/report`]);
  await openWithProbes(pathToFileURL(`${OUT}/report/report.html`).href);
  assert.ok(await run("findVisible('figure svg[role=img]').length"));
  assert.equal(await run('String(listCutFigureTexts())'), '');

  await run("findOne('details:has(.stage) summary').click()");
  await wait("findAll('.stage .side').length === 2 && findOne('.stage .sentence').textContent");
  await finish('report');
});
