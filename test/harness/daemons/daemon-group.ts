import { randomBytes } from 'node:crypto';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { spawnSync } from 'node:child_process';
import { encodeJoinToken } from '@incus/client/join-token.js';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { TestEtcd } from '../../fixtures/etcd.js';
import { IS_ON_ETCD } from '../../fixtures/log-engine.js';
import { until } from '../../fixtures/until.js';
import { MemberDisk } from '../member-disk.js';
import { ROOT } from '../root.js';
import { DaemonProcess } from './daemon-process.js';
import { Lan } from './lan.js';
import { ShiftedClock } from './shifted-clock.js';

const START_MS = 120_000;
/** `cluster.max_voters`, as it is without being set. */
const VOTERS = 3;

export interface Machine {
  readonly at: number;
  readonly name: string;
  readonly dir: string;
  readonly address: string;
  readonly disk: MemberDisk | undefined;
  readonly clock: ShiftedClock | undefined;
  daemon: DaemonProcess;
}

export interface DaemonGroupOptions {
  readonly members: number;
  /** Machines that are there and are not members: for joins. */
  readonly spares: number;
  /** Of a disk of its own for each. Default: folders of this machine's. */
  readonly diskMebibytes?: number;
  /** Default: ours, on the fake driver, with clocks that can be shifted. */
  readonly program?: { readonly path: string; readonly flags: readonly string[]; readonly environment: Readonly<Record<string, string>> };
}

/** Whole daemons on machines of their own, as a cluster. Instances are the fake driver's, everything else is real. Needs root. */
export class DaemonGroup {
  readonly machines: Machine[] = [];
  /** How long the joins of the first members took. */
  readonly joinMs: number[] = [];
  /** From the start of the daemons to a cluster with all its voters. */
  formMs = 0;
  readonly folder = mkdtempSync('/tmp/incus-ts-daemons-');
  /** On a machine of its own, after the others. */
  private etcd: TestEtcd | undefined;

  private constructor(
    readonly options: DaemonGroupOptions,
    readonly lan: Lan,
  ) {}

  static async start(options: DaemonGroupOptions): Promise<DaemonGroup> {
    const count = options.members + options.spares;
    const group = new DaemonGroup(options, Lan.make(`ith${process.pid}`, count + Number(IS_ON_ETCD)));
    try {
      chmodSync(group.folder, 0o711);
      const library = options.program === undefined ? ShiftedClock.library(group.folder) : undefined;
      for (let at = 0; at < count; at++) group.machines.push(group.machine(at, library));
      if (IS_ON_ETCD) group.etcd = await TestEtcd.start({ place: { address: group.lan.address(count), within: group.lan.on(count) } });
      await group.form();
      return group;
    } catch (error) {
      await group.dispose();
      throw error;
    }
  }

  get members(): readonly Machine[] {
    return this.machines.slice(0, this.options.members);
  }

  /** The machines that take part in the cluster, etcd's included, by their numbers on the network. */
  get hosts(): number[] {
    return [...this.members.map(({ at }) => at), ...(this.etcd === undefined ? [] : [this.machines.length])];
  }

  get spare(): Machine {
    return this.of(this.options.members);
  }

  of(at: number): Machine {
    const machine = this.machines[at];
    if (machine === undefined) throw new RangeError(`there is no machine ${at}`);
    return machine;
  }

  async restart(at: number): Promise<void> {
    const { daemon } = this.of(at);
    if (!daemon.isRunning) daemon.start();
    await daemon.ready(START_MS);
  }

  /** Who leads, as most of those say that answer. */
  async leader(): Promise<Machine | undefined> {
    const said = await Promise.all(
      this.members.map(async ({ daemon }) => {
        if (!daemon.isRunning || daemon.isPaused) return undefined;
        const members = await daemon.api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1', 2000).catch(() => []);
        return members.find(({ roles }) => roles.includes('database-leader'))?.server_name;
      }),
    );
    const names = said.filter((name) => name !== undefined);
    const most = names.toSorted((a, b) => names.filter((n) => n === b).length - names.filter((n) => n === a).length)[0];
    return this.machines.find(({ name }) => name === most);
  }

  /** A token for a new member, from any member. @throws NoAnswer, Error */
  async invite(by: Machine, name: string): Promise<string> {
    const answer = await by.daemon.api.call('POST', '/1.0/cluster/members', { body: { server_name: name } });
    const { metadata } = (answer.metadata ?? {}) as { readonly metadata?: Readonly<Record<string, unknown>> };
    if (answer.status !== 202 || metadata === undefined) throw new Error(`no token: ${answer.status} ${answer.error}`);
    const { secret, fingerprint, addresses, expiresAt } = metadata;
    return encodeJoinToken({
      server_name: name,
      secret: String(secret),
      fingerprint: String(fingerprint),
      addresses: addresses as string[],
      expires_at: String(expiresAt),
    });
  }

  /** Asks a machine to join, and waits for what comes of it: nothing, or why not. @throws NoAnswer */
  async join(machine: Machine, name: string, token: string, certificate: string, timeoutMs: number): Promise<string | undefined> {
    const body = {
      server_name: name,
      server_address: machine.address,
      enabled: true,
      cluster_address: this.of(0).address,
      cluster_certificate: certificate,
      cluster_token: token,
      member_config: [],
    };
    const { api } = machine.daemon;
    const asked = await api.call('PUT', '/1.0/cluster', { body, timeoutMs });
    if (asked.status !== 202) return asked.error === '' ? undefined : asked.error;
    const ended = await api.call('GET', `/1.0/operations/${asked.operation}/wait?timeout=${Math.round(timeoutMs / 1000)}`, { timeoutMs });
    if (ended.error !== '') return ended.error;
    // A wait that times out returns the running operation.
    return (ended.metadata as { readonly status_code: number }).status_code === 200 ? undefined : 'The join did not end in time';
  }

  clusterCertificate(): string {
    return readFileSync(join(this.of(0).dir, 'cluster.crt'), 'utf8');
  }

  /** The network is as it should be, and clocks are right. */
  healAll(): void {
    this.lan.heal();
    for (const { clock, disk } of this.machines) {
      clock?.jump(0);
      disk?.free();
    }
  }

  async dispose(): Promise<void> {
    for (const { daemon } of this.machines) {
      daemon.resume();
      await daemon.end('SIGKILL');
      daemon.api.close();
    }
    this.etcd?.dispose();
    this.lan.dispose();
    for (const { disk } of this.machines) disk?.remove();
    // A stock daemon that is killed leaves some.
    const mounts = readFileSync('/proc/self/mounts', 'utf8')
      .split('\n')
      .map((line) => line.split(' ')[1] ?? '');
    for (const path of mounts.reverse()) if (path.startsWith(`${this.folder}/`)) spawnSync('umount', ['--lazy', path]);
    rmSync(this.folder, { recursive: true, force: true });
  }

  /** A machine as it was before anybody had run anything on it. */
  async wipe(machine: Machine): Promise<void> {
    await machine.daemon.end('SIGKILL');
    machine.daemon.api.close();
    rmSync(machine.dir, { recursive: true, force: true });
    mkdirSync(machine.dir, { mode: 0o711 });
    machine.daemon = this.daemonOf(machine);
  }

  private machine(at: number, clockLibrary: string | undefined): Machine {
    const { diskMebibytes } = this.options;
    const place = join(this.folder, `${at}`);
    const disk = diskMebibytes === undefined ? undefined : MemberDisk.make(place, diskMebibytes);
    if (disk === undefined) mkdirSync(place, { mode: 0o711 });
    const dir = join(place, 'incus');
    mkdirSync(dir, { mode: 0o711 });
    const clock = clockLibrary === undefined ? undefined : new ShiftedClock(clockLibrary, join(this.folder, `${at}.clock`));
    const known = { at, name: `m${at + 1}`, dir, disk, clock, address: `${this.lan.address(at)}:8443` };
    return { ...known, daemon: this.daemonOf(known) };
  }

  private daemonOf({ at, dir, clock }: Pick<Machine, 'at' | 'dir' | 'clock'>): DaemonProcess {
    const { path, flags, environment } = this.options.program ?? {
      path: join(ROOT, 'bin/incusd'),
      flags: ['--fake'],
      environment: clock?.environment ?? {},
    };
    return new DaemonProcess({ dir, program: path, flags, on: this.lan.on(at), environment });
  }

  private async form(): Promise<void> {
    const [first, ...others] = this.members;
    if (first === undefined) throw new RangeError('a cluster has members');
    const started = performance.now();
    for (const { daemon } of this.members) daemon.start();
    await Promise.all(this.members.map(({ daemon }) => daemon.ready(START_MS)));
    const { api } = first.daemon;
    const done = async (method: string, path: string, body: unknown): Promise<void> => {
      const { status, error, operation } = await api.call(method, path, { body });
      const ended = status === 202 ? await api.call('GET', `/1.0/operations/${operation}/wait`) : undefined;
      if (error !== '' || (ended?.error ?? '') !== '') throw new Error(`${method} ${path}: ${error}${ended?.error ?? ''}`);
    };
    await done('PATCH', '/1.0', { config: { 'core.https_address': first.address } });
    await done('POST', '/1.0/storage-pools', { name: 'default', driver: 'dir', config: {} });
    await done('PATCH', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'default' } } });
    await done('PUT', '/1.0/cluster', { server_name: first.name, enabled: true, x_etcd: this.etcd?.request });
    for (const other of others) {
      const begun = performance.now();
      const token = await this.invite(first, other.name);
      const problem = await this.join(other, other.name, token, this.clusterCertificate(), START_MS);
      if (problem !== undefined) throw new Error(`${other.name} did not join: ${problem}`);
      this.joinMs.push(performance.now() - begun);
    }
    await until(
      async () => {
        const members = await api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1');
        const voters = members.filter(({ roles }) => roles.includes('database'));
        return members.length === this.members.length && voters.length >= Math.min(VOTERS, members.length);
      },
      START_MS,
      'members to vote',
    );
    this.formMs = performance.now() - started;
  }
}

export const freshName = (prefix: string): string => `${prefix}${randomBytes(4).toString('hex')}`;
