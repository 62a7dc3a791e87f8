/** Requests a second through our proxy, beside an HAProxy that is configured by hand. The backend is an HAProxy too, which costs least. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from 'node:tls';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { RouteClient } from '../fixtures/routed-app.js';
import type { RoutedPair } from '../fixtures/routed-pair.js';
import { until } from '../fixtures/until.js';
import { median } from './store-measure.js';

const HOST = 'fast.lan';
const [CONNECTIONS, ROUND_MS, HAND_PORT] = [64, 2_000, 444];

const COMMON = `global
  maxconn 1000
  tune.bufsize 36864
defaults
  mode http
  timeout connect 2s
  timeout client 1m
  timeout server 1m
`;

const BACKEND = `frontend app
  bind :81
  http-request return status 200 content-type application/json string '{"name":"fast"}'
`;

/** With as many routes, the same limit for headers, and the same forwarding headers. */
const byHand = (address: string, dir: string, hosts: readonly string[], backend: string): string => `frontend web
  bind ${address}:${HAND_PORT} ssl crt ${dir}/hand.pem alpn h2,http/1.1
  http-request del-header forwarded
  http-request del-header x-forwarded- -m beg
  http-request set-header x-real-ip %[src]
  http-request set-header x-forwarded-for %[src]
  http-request set-header x-forwarded-proto https
  http-request set-header x-forwarded-host %[req.hdr(host)]
  use_backend %[req.hdr(host),field(1,:),lower,map(${dir}/hand.map)]
${hosts.map((host) => `backend ${host}\n  server app ${backend}:81\n`).join('')}`;

async function rate(host: string, port: number, authority = HOST): Promise<number> {
  const request = Buffer.from(`GET / HTTP/1.1\r\nHost: ${authority}\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n`);
  const sockets = Array.from({ length: CONNECTIONS }, () => connect({ host, port, servername: HOST, rejectUnauthorized: false }));
  await Promise.all(sockets.map((socket) => once(socket, 'secureConnect')));
  let answered = 0;
  const startMs = performance.now();
  for (const socket of sockets) {
    // Only the backend's answer ends with a brace.
    socket.on('data', (chunk: Buffer) => {
      if (chunk.at(-1) !== 0x7d) return;
      answered++;
      socket.write(request);
    });
    socket.write(request);
  }
  await pause(ROUND_MS);
  const perSecond = (answered * 1000) / (performance.now() - startMs);
  for (const socket of sockets) socket.destroy();
  return perSecond;
}

/** @param instance Runs on `m1`, with the route `fast.lan:81`. @returns Medians. */
export async function throughput(
  site: RoutedPair,
  instance: string,
  routes: number,
  rounds: number,
): Promise<Record<'ours' | 'general' | 'hand' | 'relayed', number>> {
  const { mesh, addresses } = site;
  const { dir } = mesh.pair.member('m1');
  const start = (name: string, config: string, [program = '', ...args]: readonly string[]): ChildProcess => {
    writeFileSync(join(dir, name), COMMON + config);
    return spawn(program, [...args, 'haproxy', '-db', '-f', join(dir, name)], { stdio: 'inherit', detached: true });
  };
  const { certificate, key } = selfSignedCertificate({ commonName: HOST, usage: 'server', curve: 'prime256v1' });
  writeFileSync(join(dir, 'hand.pem'), certificate + key);
  const hosts = [HOST, ...Array.from({ length: routes }, (_, at) => `site${at}.lan`)];
  writeFileSync(join(dir, 'hand.map'), hosts.map((host) => `${host} ${host}\n`).join(''));
  const [init = ''] = readFileSync(join(dir, 'run', instance, 'init'), 'utf8').split(' ');
  const programs = [
    start('hand.cfg', byHand(addresses.m1, dir, hosts, mesh.addressOf(instance)), mesh.pair.lan.on(0)),
    start('backend.cfg', BACKEND, ['nsenter', '--target', init, '--net']),
  ];
  try {
    await site.untilAnswers(HOST, 'fast');
    await until(async () => (await new RouteClient(addresses.m1, HAND_PORT).fetch(HOST)).name === 'fast', 5_000, 'the proxy by hand');
    const isOnline = async (): Promise<boolean> =>
      (await site.incus('query /1.0/metrics', 'm2')).includes(`incus_route_backends{project="default",route="${HOST}"} 1`);
    await until(isOnline, 5_000, 'the backend to be online');
    const rates = { ours: [] as number[], general: [] as number[], hand: [] as number[], relayed: [] as number[] };
    for (let round = 0; round < rounds; round++) {
      rates.ours.push(await rate(addresses.m1, 443));
      rates.hand.push(await rate(addresses.m1, HAND_PORT));
      // With a port, the header misses the shortcut for plain routes.
      rates.general.push(await rate(addresses.m1, 443, `${HOST}:443`));
      rates.relayed.push(await rate(addresses.m2, 443));
    }
    return { ours: median(rates.ours), general: median(rates.general), hand: median(rates.hand), relayed: median(rates.relayed) };
  } finally {
    for (const program of programs) program.kill();
  }
}
