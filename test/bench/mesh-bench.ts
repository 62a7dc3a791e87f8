/** The cluster that `npm run bench:mesh` measures, with a container `on-MEMBER` on each server. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { parsePidFile } from '@incus/drivers/network/bridge/dnsmasq.process.js';
import { MeshPair } from '../fixtures/mesh-pair.js';
import type { Server } from '../fixtures/replicated-pair.js';
import { Api } from '../harness/daemons/api-call.js';

export type Sizes = Readonly<Record<'rounds' | 'seconds' | 'rest' | 'nics', number>>;
export type Row = readonly [figure: string, mesh: string, beside: string, ratio: string, target: string];
/** Program and arguments that run a program in a network namespace. */
export type Within = readonly string[];

export const SERVERS: readonly Server[] = ['m1', 'm2'];
export const GATEWAY = '10.77.0.1';
/** dnsmasq asks no other DNS server. */
export const networkKeys = (gateway: string): string[] => [`ipv4.address=${gateway}`, 'ipv4.nat=true', 'raw.dnsmasq=no-resolv'];
const PATIENCE_MS = 120_000;

export function compared(figure: string, unit: string, [mesh, other]: readonly [number, number], beside: string, target = ''): Row {
  const text = (value: number): string => `${value.toFixed(value < 1 ? 3 : value < 100 ? 1 : 0)} ${unit}`;
  return [figure, text(mesh), `${text(other)} ${beside}`, (mesh / other).toFixed(2), target];
}

export async function runIn([program = '', ...args]: Within, script: string): Promise<string> {
  return (await promisify(execFile)(program, [...args, 'sh', '-ec', script], { timeout: PATIENCE_MS })).stdout;
}

export async function millisecondsOf(work: () => Promise<unknown>): Promise<number> {
  const started = performance.now();
  await work();
  return performance.now() - started;
}

export class MeshBench {
  private readonly api: Api;

  private constructor(
    readonly mesh: MeshPair,
    readonly sizes: Sizes,
  ) {
    this.api = new Api(join(mesh.pair.member('m1').dir, 'unix.socket'));
  }

  static async start(sizes: Sizes): Promise<MeshBench> {
    const bench = new MeshBench(await MeshPair.start(...networkKeys(`${GATEWAY}/24`)), sizes);
    try {
      for (const server of SERVERS) await bench.mesh.launch(`on-${server}`, server);
      await bench.mesh.untilReaches('on-m1', 'on-m2');
      return bench;
    } catch (error) {
      await bench.dispose();
      throw error;
    }
  }

  ok(...args: string[]): void {
    // The command blocks this process, which would not notice that the daemon closes an idle connection.
    this.api.close();
    this.mesh.pair.ok(...args);
  }

  /** Sends a request, and waits for its operation if it has one. */
  async change(method: string, path: string, body?: unknown): Promise<void> {
    const sent = await this.api.call(method, `/1.0/${path}`, { body, timeoutMs: PATIENCE_MS });
    if (sent.status === 200) return;
    if (sent.status !== 202) throw new Error(`${method} ${path}: ${sent.status} ${sent.error}`);
    const { err } = await this.api.get<{ err: string }>(`/1.0/operations/${sent.operation}/wait`, PATIENCE_MS);
    if (err !== '') throw new Error(`${method} ${path}: ${err}`);
  }

  launch(name: string, server: Server, network: string): Promise<void> {
    const [source, devices] = [{ type: 'image', alias: 'dhcp' }, { eth0: { type: 'nic', network } }];
    return this.change('POST', `instances?target=${server}`, { name, source, devices, start: true });
  }

  power(name: string, action: 'start' | 'stop'): Promise<void> {
    return this.change('PUT', `instances/${name}/state`, { action, force: action === 'stop' });
  }

  async remove(name: string): Promise<void> {
    await this.power(name, 'stop');
    await this.change('DELETE', `instances/${name}`);
  }

  /** The network namespace of the container on a server. */
  async guestOn(server: Server): Promise<Within> {
    const { pid } = await this.api.get<InstanceState>(`/1.0/instances/on-${server}/state`);
    return ['nsenter', '--net', '--target', String(pid), '--'];
  }

  daemonPids(): number[] {
    return SERVERS.map((server) => this.mesh.pair.member(server).pid);
  }

  dnsmasqPids(network: string): number[] {
    const files = SERVERS.map((server) => join(this.mesh.pair.member(server).dir, 'networks', network, 'dnsmasq.pid'));
    return files.flatMap((path) => parsePidFile(readFileSync(path, 'utf8'))?.pid ?? []);
  }

  dispose(): Promise<void> {
    this.api.close();
    return this.mesh.dispose();
  }
}
