/** Throughput and latency between two containers, beside two namespaces on a bridge and a VXLAN interface that were set up by hand. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Lan } from '../harness/daemons/lan.js';
import { compared, type MeshBench, type Row, runIn, type Within } from './mesh-bench.js';
import { median } from './store-measure.js';

const PINGS_PER_SECOND = 10_000;

/** As on a host without Docker. A kernel with the module built in passes every bridged packet through the IP firewall. */
const WITHOUT_BRIDGE_NETFILTER = 'for key in /proc/sys/net/bridge/bridge-nf-call-*; do [ ! -e $key ] || echo 0 >$key; done';

interface Path {
  readonly from: Within;
  readonly to: Within;
  readonly address: string;
}

export async function trafficRows(bench: MeshBench): Promise<Row[]> {
  const { rounds, seconds } = bench.sizes;
  const lan = Lan.make(`itv${process.pid}`, 4);
  try {
    const mesh = { from: await bench.guestOn('m1'), to: await bench.guestOn('m2'), address: bench.mesh.addressOf('on-m2') };
    const plain = await plainVxlan(lan);
    for (const host of [0, 1].flatMap((at) => [lan.on(at), bench.mesh.pair.lan.on(at)])) await runIn(host, WITHOUT_BRIDGE_NETFILTER);
    const inTurns = async (measure: (path: Path, seconds: number) => Promise<number>): Promise<[number, number]> => {
      const results: [number[], number[]] = [[], []];
      for (let round = 0; round < rounds / 3; round++) {
        results[0].push(await measure(mesh, seconds));
        results[1].push(await measure(plain, seconds));
      }
      return [median(results[0]), median(results[1])];
    };
    return [
      compared('TCP throughput between members', 'Gbit/s', await inTurns(throughput), 'on plain VXLAN', '≥ 0.95'),
      compared('Round trip between members', 'µs', await inTurns(roundTrip), 'on plain VXLAN', '≤ 1.05'),
    ];
  } finally {
    lan.dispose();
  }
}

/** Machines 0 and 1 are the hosts, without a firewall. Machines 2 and 3 leave the LAN and become their guests. */
async function plainVxlan(lan: Lan): Promise<Path> {
  const [macOf, addressOf] = [(at: number): string => `02:00:00:00:01:0${at}`, (at: number): string => `198.51.100.1${at}`];
  for (const [at, other] of [[0, 1] as const, [1, 0] as const]) {
    const [host, guest] = [lan.on(at), lan.on(at + 2)];
    await runIn(guest, 'ip link del eth0');
    await runIn(
      host,
      `ip link add br0 up mtu 1450 type bridge
      ip link add vx0 up master br0 mtu 1450 type vxlan id 7 dstport 4789 local ${lan.address(at)} nolearning
      ip link set vx0 type bridge_slave neigh_suppress on learning off
      ip link add guest up master br0 mtu 1450 type veth peer name eth0 mtu 1450 address ${macOf(at)} netns ${lan.machine(at + 2)}
      ip address add 198.51.100.1/24 dev br0
      ip neigh replace ${addressOf(other)} lladdr ${macOf(other)} dev br0 nud permanent
      bridge fdb replace ${macOf(other)} dev vx0 master static
      bridge fdb replace ${macOf(other)} dev vx0 self dst ${lan.address(other)}`,
    );
    await runIn(guest, `ip address add ${addressOf(at)}/24 dev eth0; ip link set eth0 up`);
  }
  await runIn(lan.on(2), `ping -c1 -w10 ${addressOf(1)}`);
  return { from: lan.on(2), to: lan.on(3), address: addressOf(1) };
}

async function throughput({ from, to: [program = '', ...args], address }: Path, seconds: number): Promise<number> {
  const server = spawn(program, [...args, 'iperf3', '--server', '--one-off', '--forceflush'], { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(server, 'exit');
  try {
    await Promise.race([once(server.stdout, 'data'), ended]);
    const report = await runIn(from, `iperf3 --client ${address} --time ${seconds} --json`);
    return (JSON.parse(report) as { end: { sum_received: { bits_per_second: number } } }).end.sum_received.bits_per_second / 1e9;
  } finally {
    server.kill('SIGKILL');
    await ended;
  }
}

/** By the time of a whole flood: ping rounds single round trips to microseconds. */
async function roundTrip({ from, address }: Path, seconds: number): Promise<number> {
  const count = seconds * PINGS_PER_SECOND;
  const report = await runIn(from, `ping -q -f -c ${count} ${address}`);
  const ms = / 0% packet loss, time (\d+)ms/.exec(report)?.[1];
  if (ms === undefined) throw new Error(`Packets to ${address} were lost: ${report}`);
  return (1000 * Number(ms)) / count;
}
