/** What launches, moves and further NICs cost on a mesh network, and what it costs at rest. */
import { setTimeout as pause } from 'node:timers/promises';
import { compared, GATEWAY, type MeshBench, millisecondsOf, networkKeys, type Row, runIn, SERVERS, type Within } from './mesh-bench.js';
import { processorAtRest, processorTime } from './rest.mjs';
import { median } from './store-measure.js';

const FEW_NICS = 50;
/** Stopped instances fill the network. With several NICs each, that takes less time. */
const NICS_EACH = 5;
const CLIENTS = 8;
const LARGE_GATEWAY = '10.80.0.1';
/** Longer than dnsmasq's reload is put off. */
const RELOAD_MS = 300;

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** A script that ends when DNS has the name, with its address in `$address`. */
const resolving = (name: string, server: string): string =>
  `until address=$(busybox nslookup -type=a ${name}.incus ${server} | grep -Po '^Address: \\K[0-9.]+$'); do :; done`;

/** The kernel would repeat an unanswered ARP request only after a second. */
const reaching = (name: string): string =>
  `${resolving(name, GATEWAY)}; until ping -q -c1 -W0.02 $address; do ip neigh flush to $address; done`;

/** From the reply to the start, until the containers of both servers have resolved the name and got an answer. That includes the boot. */
export async function nameRows(bench: MeshBench): Promise<Row[]> {
  const guests = await Promise.all(SERVERS.map((server) => bench.guestOn(server)));
  const untilReached = (name: string): Promise<number> =>
    millisecondsOf(() => Promise.all(guests.map((guest) => runIn(guest, reaching(name)))));
  const [launched, moved, running]: [number[], number[], number[]] = [[], [], []];
  for (let round = 0; round < bench.sizes.rounds; round++) {
    const name = `named${round}`;
    await bench.launch(name, 'm1', 'net0');
    launched.push(await untilReached(name));
    await bench.power(name, 'stop');
    await bench.change('POST', `instances/${name}?target=m2`, { migration: true });
    await bench.power(name, 'start');
    moved.push(await untilReached(name));
    running.push(await untilReached(name));
    await bench.remove(name);
  }
  const rowOf = (figure: string, times: readonly number[]): Row => [
    `${figure} answers by name from every member, after its start`,
    `${median(times).toFixed(0)} ms, at worst ${Math.max(...times).toFixed(0)}`,
    `${median(running).toFixed(0)} ms for the probe alone`,
    '',
    '≤ 200 ms',
  ];
  return [rowOf('A new container', launched), rowOf('A moved container', moved)];
}

export async function launchRows(bench: MeshBench): Promise<Row[]> {
  bench.ok('network', 'create', 'beside', ...networkKeys('10.78.0.1/24'));
  const times = { net0: [] as number[], beside: [] as number[] };
  // The first round warms up.
  for (let round = 0; round <= bench.sizes.rounds; round++)
    for (const network of round % 2 === 0 ? (['net0', 'beside'] as const) : (['beside', 'net0'] as const)) {
      const ms = await millisecondsOf(() => bench.launch('launched', 'm1', network));
      if (round > 0) times[network].push(ms);
      await bench.remove('launched');
      await pause(RELOAD_MS);
    }
  bench.ok('network', 'delete', 'beside');
  return [compared('Launch a container', 'ms', [median(times.net0), median(times.beside)], 'on a bridge', '≤ 1.10')];
}

/** The same containers on a cluster that has only a bridge, and then only a mesh network. */
export async function restRows(bench: MeshBench): Promise<Row[]> {
  const measureMs = 1000 * bench.sizes.rest;
  const names = SERVERS.map((server) => `on-${server}`);
  const restOn = async (type: string): Promise<number> => {
    bench.ok('stop', '--force', ...names);
    bench.ok('profile', 'device', 'remove', 'default', 'eth0');
    bench.ok('network', 'delete', 'net0');
    bench.ok('network', 'create', 'net0', `--type=${type}`, ...networkKeys(`${GATEWAY}/24`));
    bench.ok('profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=net0');
    bench.ok('start', ...names);
    const pids = [...bench.daemonPids(), ...bench.dnsmasqPids('net0')];
    return sum(await processorAtRest(pids, { settleMs: measureMs / 2, measureMs })) / SERVERS.length;
  };
  const onBridge = await restOn('bridge');
  return [compared("CPU of a member's daemon and dnsmasq at rest", '%', [await restOn('mesh'), onBridge], 'with a bridge', '≤ 1.10')];
}

type NicCost = Record<'reply' | 'known' | 'daemons' | 'dnsmasqs', number>;

export async function nicRows(bench: MeshBench): Promise<Row[]> {
  const { nics } = bench.sizes;
  bench.ok('network', 'create', 'large', '--type=mesh', 'mesh.encrypted=false', ...networkKeys(`${LARGE_GATEWAY}/16`));
  await fill(bench, 0, FEW_NICS);
  const few = await nicCosts(bench);
  await fill(bench, FEW_NICS, nics);
  const many = await nicCosts(bench);
  const rowOf = (figure: string, key: keyof NicCost): Row => {
    const medianOf = (costs: readonly NicCost[]): number => median(costs.map((cost) => cost[key]));
    return compared(figure, 'ms', [medianOf(many), medianOf(few)], `with ${FEW_NICS}`, '≤ 2');
  };
  return [
    rowOf(`One more NIC for a running container, with ${nics.toLocaleString('en')} in the network`, 'reply'),
    rowOf('The same, until the other member has its name', 'known'),
    rowOf('Its CPU time in both daemons', 'daemons'),
    rowOf('Its CPU time in both dnsmasqs', 'dnsmasqs'),
  ];
}

async function fill(bench: MeshBench, from: number, to: number): Promise<void> {
  const devices = Object.fromEntries(Array.from({ length: NICS_EACH }, (_, at) => [`eth${at}`, { type: 'nic', network: 'large' }]));
  let next = from / NICS_EACH;
  const client = async (): Promise<void> => {
    for (let at = next++; at < to / NICS_EACH; at = next++)
      await bench.change('POST', `instances?target=${SERVERS[at % 2]}`, { name: `filler${at}`, source: { type: 'none' }, devices });
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
}

async function nicCosts(bench: MeshBench): Promise<NicCost[]> {
  const otherHost: Within = bench.mesh.pair.lan.on(1);
  const [daemons, dnsmasqs] = [bench.daemonPids(), bench.dnsmasqPids('large')];
  const usedMs = (pids: readonly number[]): number => sum(pids.map(processorTime)) / 1e6;
  const costs: NicCost[] = [];
  for (let round = 0; round <= bench.sizes.rounds; round++) {
    await pause(RELOAD_MS);
    const before = { daemons: usedMs(daemons), dnsmasqs: usedMs(dnsmasqs) };
    const reply = await millisecondsOf(() =>
      bench.change('PATCH', 'instances/on-m1', { devices: { more: { type: 'nic', network: 'large' } } }),
    );
    const known = reply + (await millisecondsOf(() => runIn(otherHost, resolving('on-m1', LARGE_GATEWAY))));
    await pause(RELOAD_MS);
    costs.push({ reply, known, daemons: usedMs(daemons) - before.daemons, dnsmasqs: usedMs(dnsmasqs) - before.dnsmasqs });
    bench.ok('config', 'device', 'remove', 'on-m1', 'more');
  }
  // The first round warms up.
  return costs.slice(1);
}
