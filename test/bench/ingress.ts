/**
 * `npm run bench:ingress`: routes on two servers and a witness, each in namespaces of its own. Needs root and HAProxy. Only a run without
 * options writes its section of docs/reference/benchmarks.md.
 *
 *   --routes 1000   present during all measurements, each with a certificate of its own
 *   --changes 100   of routes, under load
 *   --rounds 7      of which the medians are taken
 *   --no-write      the full run, only printed
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { ROUTES_MAX } from '@incus/api/ingress/route-config.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { ROUND_TRIP_MS } from '../fixtures/far-link.js';
import { RoutedPair } from '../fixtures/routed-pair.js';
import { until } from '../fixtures/until.js';
import { throughput } from './ingress-throughput.js';
import { uploads } from './ingress-uploads.js';
import { conditions, writeResult } from './results.js';
import { median } from './store-measure.js';

const HOST = 'web.lan';
const WEBSOCKETS_PER_SERVER = 5;

const { values } = parseArgs({
  options: {
    routes: { type: 'string', default: '1000' },
    changes: { type: 'string', default: '100' },
    rounds: { type: 'string', default: '7' },
    'no-write': { type: 'boolean', default: false },
  },
});
const [routes, changes, rounds] = [Number(values.routes), Number(values.changes), Number(values.rounds)];
if (![routes, changes, rounds].every((size) => Number.isInteger(size) && size > 0)) throw new Error('Sizes must be whole numbers above 0');

const count = (value: number): string => Math.round(value).toLocaleString('en-US');
const seconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`;
const lines = ['| Figure | Result | Target |', '|---|---|---|'];
const site = await RoutedPair.start();
const daemon = site.mesh.pair.member('m1');
const setRoute = (route: string): Promise<string> => site.incus(`config set web ingress.routes=${HOST},fast.lan:81,${route}`);

try {
  console.log([conditions(), ...lines].join('\n'));
  await site.incus(`launch app web --target m1 -c ingress.routes=${HOST},fast.lan:81`);
  await addRoutes();
  const { ours, general, hand, relayed } = await throughput(site, 'web', routes, rounds);
  row(
    'Requests a second, beside HAProxy configured by hand',
    `${count(ours)} beside ${count(hand)}: ${(ours / hand).toFixed(2)}×`,
    '≥ 0.9×',
  );
  row('The same by the rules for paths, wildcards and shared routes', `${count(general)}: ${(general / hand).toFixed(2)}×`, '');
  row('The same through a different member, so through two proxies', count(relayed), '');
  await measureUploads();
  await measureNewRoutes();
  await measureChanges();
  await measureInterruption('An update of the service', 'rebuild app web --force');
  await measureInterruption('A move of the service', 'move web --target m2 --stateless');
  await measurePassingStage();
} finally {
  await site.mesh.dispose();
}
if (process.argv.length === 2) {
  const about = 'Written by `npm run bench:ingress`. Two servers, a witness, the clients and the backends share one host.';
  const baseline =
    'The HAProxy that is configured by hand has as many routes, and the same forwarding headers and buffer size, and no log. The distance of the upload is a relay that delays bytes, with a window of 4 MiB.';
  writeResult('ingress', `## Routes\n\n${about} ${baseline} ${conditions()}\n\n${lines.join('\n')}`);
}

function row(...cells: string[]): void {
  lines.push(`| ${cells.join(' | ')} |`);
  console.log(lines.at(-1));
}

async function addRoutes(): Promise<void> {
  for (let first = 0; first < routes; first += ROUTES_MAX) {
    const hosts = Array.from({ length: Math.min(ROUTES_MAX, routes - first) }, (_, at) => `site${first + at}.lan`);
    await site.incus(`launch app sites${first} -c ingress.routes=${hosts.join()}`);
    for (const host of hosts) await site.untilAnswers(host, `sites${first}`);
  }
}

async function measureUploads(): Promise<void> {
  const { one, two } = await uploads(site.addresses.m1, HOST, join(daemon.dir, 'upload'), rounds);
  const speed = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB/s`;
  const title = `An upload by HTTP/2 at a round trip of ${ROUND_TRIP_MS} ms, beside HTTP/1.1`;
  row(title, `${speed(two)} beside ${speed(one)}: ${(two / one).toFixed(2)}×`, '≥ 0.7×');
}

/** It comes last, because the stage stays. */
async function measurePassingStage(): Promise<void> {
  await site.incus('move web --target m1 --stateless');
  await site.incus('route add web passed.lan:81 --passthrough --no-wait');
  const { ours, hand } = await throughput(site, 'web', routes, rounds);
  row(
    'Requests a second while a different route passes TLS through',
    `${count(ours)} beside ${count(hand)}: ${(ours / hand).toFixed(2)}×`,
    '',
  );
}

/** From the start of the command, with a new certificate of the cluster's CA. */
async function measureNewRoutes(): Promise<void> {
  const times: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const startMs = performance.now();
    await setRoute(`new${round}.lan`);
    await site.untilAnswers(`new${round}.lan`, 'web');
    times.push(performance.now() - startMs);
  }
  row(
    `A new route answers on every member, with ${count(routes)} present`,
    `${seconds(median(times))}, at most ${seconds(Math.max(...times))}`,
    '≤ 1 s',
  );
}

/** By an upload. The proxy replaces a certificate of every source in the same way. */
async function renew(): Promise<void> {
  const { certificate: ca, key } = selfSignedCertificate({ commonName: HOST, usage: 'server', dnsNames: [HOST], curve: 'prime256v1' });
  writeFileSync(join(daemon.dir, 'renewed.pem'), ca + key);
  await site.incus(`route certificate add ${join(daemon.dir, 'renewed.pem')}`);
  for (const client of site.clients)
    await until(async () => (await client.fetch(HOST, { ca, rejectUnauthorized: true })).status === 200, 10_000, 'the new certificate');
}

async function measureChanges(): Promise<void> {
  const opening = site.clients.flatMap((client) => Array.from({ length: WEBSOCKETS_PER_SERVER }, () => client.websocket(HOST)));
  const websockets = await Promise.all(opening);
  const { sent, failures } = await site.underLoad(HOST, async () => {
    for (let change = 0; change < changes; change++) await setRoute(`changed${change}.lan`);
    await renew();
    await daemon.stop();
    daemon.spawn();
    await site.incus('admin waitready --timeout=120');
    await setRoute('restarted.lan');
    await site.untilAnswers('restarted.lan', 'web');
  });
  const dropped = (await Promise.all(websockets.map((isAlive) => isAlive()))).filter((isAlive) => !isAlive);
  const result = `${failures.length} of ${count(sent)} requests failed, ${dropped.length} of ${websockets.length} websockets dropped`;
  row(`${changes} changes of routes, a renewal and a restart of the daemon, under load`, result, 'none');
  if (failures.length > 0) console.error(failures.slice(0, 3));
}

async function measureInterruption(title: string, command: string): Promise<void> {
  const { sent, failures, longestMs } = await site.underLoad(HOST, () => site.incus(command));
  row(
    `${title}, under load`,
    `${failures.length} of ${count(sent)} requests failed; the longest waited ${seconds(longestMs)}`,
    'none fails',
  );
  if (failures.length > 0) console.error(failures.slice(0, 3));
}
