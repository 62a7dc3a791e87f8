/** A page that the containers serve by name, with HTTPS, on a free port of the host's loopback address. */
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pidIn, say, seconds, until } from './command.mjs';
import { freePorts } from './loopback.mjs';

/**
 * @import { Daemon } from './daemon.mjs'
 * @import { Place } from './place.mjs'
 */

const HOST = 'web.localhost';
const FIRST_PORT = 9443;
const WAIT_MS = 20_000;
const FORWARDER = join(import.meta.dirname, 'forward.mjs');
/** Init starts the web server, so it also runs after a restart. */
const SERVE = `mkdir -p /www && echo "Hello from $(hostname)" >/www/index.html
grep -q httpd /etc/inittab || { echo '::respawn:/bin/busybox httpd -f -h /www' >>/etc/inittab && kill -HUP 1; }`;

/** @param {Place} place */
const pidFileOf = ({ dir }) => join(dir, 'forward.pid');

/**
 * @param {Place} place
 * @param {Daemon} daemon
 * @param {readonly string[]} instances
 * @param {readonly string[]} members Their addresses, if they are in namespaces.
 */
export async function showWebPage(place, daemon, instances, members = []) {
  if (!place.isReal) return;
  const begun = Date.now();
  say(`Giving ${instances.join(', ')} a name and a certificate`);
  const port = daemon.lines(['config', 'get', 'ingress.https_port'])[0] ?? (await publish(daemon, instances, members));
  // The forwarder reaches the members from their bridge, and a name in .localhost would take only each member itself.
  for (const name of members.length > 0 ? instances : [])
    daemon.incus(['config', 'set', name, `ingress.routes.${HOST}.allow=private`], { mayFail: true });
  if (members.length > 0 && pidIn(pidFileOf(place), 'forward.mjs') === undefined)
    spawn(process.execPath, [FORWARDER, pidFileOf(place), port, ...members], { detached: true, stdio: 'ignore' }).unref();
  const [url, caFile] = [`https://${HOST}:${port}`, join(daemon.dir, 'routes-ca.crt')];
  let [ca, page] = ['', ''];
  const answers = async () => {
    ca ||= daemon.incus(['route', 'ca'], { mayFail: true }).stdout;
    page = await fetchPage(port, ca);
    return page !== '';
  };
  if (!(await until(answers, WAIT_MS, 200))) {
    console.log(`${url} does not answer:`);
    return daemon.shown(['route', 'list']);
  }
  writeFileSync(caFile, ca);
  console.log(`$ curl --cacert ${caFile} ${url}\n${page.trim()}`);
  console.log(`\nOpen ${url} in a browser on this host, and accept the certificate of the cluster's own CA (${seconds(begun)})`);
}

/** @param {Daemon} daemon @param {readonly string[]} instances @param {readonly string[]} members @returns The port for HTTPS. */
async function publish(daemon, instances, members) {
  for (const name of instances) {
    daemon.incus(['exec', name, '--', 'sh', '-ec', SERVE]);
    daemon.shown(['config', 'set', name, `ingress.routes=${HOST}`]);
  }
  const [https, http] = await freePorts(2, FIRST_PORT);
  // With loopback among the addresses, the DNS check accepts a name in .localhost.
  const address = ['127.0.0.1', ...members].join();
  daemon.shown(['config', 'set', `ingress.address=${address}`, `ingress.https_port=${https}`, `ingress.http_port=${http}`]);
  return String(https);
}

/** @param {string} port @param {string} ca @returns {Promise<string>} Empty unless the route answers with a certificate of this CA. */
function fetchPage(port, ca) {
  return new Promise((resolve) => {
    const fail = () => resolve('');
    const options = { host: '127.0.0.1', port, ca, headers: { host: HOST }, agent: false, signal: AbortSignal.timeout(2000) };
    get(options, (reply) => void text(reply).then((page) => resolve(reply.statusCode === 200 ? page : ''), fail)).on('error', fail);
  });
}

/** @param {Place} place */
export async function stopForwarder(place) {
  const running = () => pidIn(pidFileOf(place), 'forward.mjs');
  const pid = running();
  if (pid !== undefined) process.kill(pid, 'SIGTERM');
  await until(() => running() === undefined, WAIT_MS);
}
