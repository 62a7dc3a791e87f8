import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, closeSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { hasProgram } from '../../tools/has-program.mjs';
import { freePort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';

export const hasCeph = (): boolean => ['ceph-mon', 'ceph-osd', 'rbd'].every(hasProgram);

export interface CephOptions {
  /** Of this host. Clients learn it from the monitor, so a guest needs one that is not loopback. Default: loopback. */
  readonly address?: string;
}

const exec = promisify(execFile);

/** Debian's Ceph with one monitor, one manager and one OSD, which keeps its data in memory. Clients need {@link environment}. */
export class TestCeph {
  readonly folder = mkdtempSync(join(tmpdir(), 'incus-ts-ceph-'));
  /** For `/etc/ceph` of a client: `ceph.conf` and the key of `client.admin`. */
  readonly clientFolder = join(this.folder, 'client');
  readonly environment = { CEPH_CONF: join(this.clientFolder, 'ceph.conf') };
  private readonly daemons = new Map<string, ChildProcess>();
  private readonly conf = join(this.folder, 'ceph.conf');
  private readonly keyring = join(this.folder, 'keyring');

  private constructor(readonly address: string) {}

  static async start({ address = '127.0.0.1' }: CephOptions = {}): Promise<TestCeph> {
    const ceph = new TestCeph(address);
    try {
      await ceph.launch();
      return ceph;
    } catch (error) {
      await ceph.stop();
      throw error;
    }
  }

  /** Runs a tool of Ceph as `client.admin`. @returns its output */
  async run(program: string, ...args: readonly string[]): Promise<string> {
    return (await exec(program, args, { env: { ...process.env, ...this.environment }, timeout: 120_000, maxBuffer: 1 << 26 })).stdout;
  }

  /** Starts a further daemon, such as `ceph-mds`, with a key of its own. @param name Such as `mds.a`. @param caps Pairs, as `ceph auth` takes them. */
  async addDaemon(program: string, name: string, caps: readonly string[], ...args: readonly string[]): Promise<void> {
    appendFileSync(this.keyring, await this.run('ceph', 'auth', 'get-or-create', name, ...caps));
    this.spawnDaemon(program, name, ...args);
  }

  /** @param name Such as `osd.0`. Default: all daemons. `SIGSTOP` makes them silent, and `SIGCONT` ends that. */
  signal(signal: NodeJS.Signals, name?: string): void {
    for (const [one, child] of this.daemons) if (one === (name ?? one)) child.kill(signal);
  }

  async blocklist(): Promise<string[]> {
    return (await this.run('ceph', 'osd', 'blocklist', 'ls')).split('\n').flatMap((line) => (line.includes('/') ? line.split(' ', 1) : []));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.daemons.values()].map(async (child) => child.kill('SIGKILL') && once(child, 'exit')));
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  private async launch(): Promise<void> {
    const [fsid, osd] = [randomUUID(), randomUUID()];
    const monitor = `[v2:${this.address}:${await freePort()},v1:${this.address}:${await freePort()}]`;
    const common = `[global]\nfsid = ${fsid}\nmon host = ${monitor}\n`;
    const all = { mon: 'allow *', osd: 'allow *', mds: 'allow *', mgr: 'allow *' };
    const admin = keyOf('client.admin', all);
    for (const name of ['client', 'mon.a', 'mgr.x', 'osd.0', 'run']) mkdirSync(join(this.folder, name));
    const adminFile = join(this.clientFolder, 'ceph.client.admin.keyring');
    writeFileSync(adminFile, admin);
    writeFileSync(this.environment.CEPH_CONF, `${common}\n[client]\nkeyring = ${adminFile}\n`);
    writeFileSync(this.keyring, keyOf('mon.', { mon: 'allow *' }) + admin + keyOf('mgr.x', all) + keyOf('osd.0', all));
    writeFileSync(this.conf, common + this.daemonSettings());

    const map = join(this.folder, 'monmap');
    await exec('monmaptool', [
      '--create',
      '--fsid',
      fsid,
      '--addv',
      'a',
      monitor,
      '--enable-all-features',
      '--set-min-mon-release=16',
      map,
    ]);
    await exec('ceph-mon', ['-c', this.conf, '--mkfs', '-i', 'a', '--monmap', map, '--keyring', this.keyring]);
    this.spawnDaemon('ceph-mon', 'mon.a');
    await this.run('ceph', 'osd', 'new', osd);
    await exec('ceph-osd', ['-c', this.conf, '-i', '0', '--mkfs', '--osd-uuid', osd]);
    this.spawnDaemon('ceph-osd', 'osd.0');
    this.spawnDaemon('ceph-mgr', 'mgr.x');
    await until(async () => /\b1 up/.test(await this.run('ceph', 'osd', 'stat')), 30_000, 'the OSD to come up');
  }

  private daemonSettings(): string {
    const settings = {
      'public addr': this.address,
      keyring: this.keyring,
      ...Object.fromEntries(['mon', 'mgr', 'osd', 'mds', 'rgw'].map((kind) => [`${kind} data`, join(this.folder, '$name')])),
      'run dir': join(this.folder, 'run'),
      'admin socket': join(this.folder, 'run/$name.asok'),
      'log file': join(this.folder, 'run/$name.log'),
      'mon cluster log file': join(this.folder, 'run/cluster.log'),
      'crash dir': join(this.folder, 'run'),
      'osd objectstore': 'memstore',
      'memstore device bytes': 16 * 1024 ** 3,
      'osd pool default size': 1,
      'osd pool default min size': 1,
      'osd pool default pg num': 8,
      'osd pool default pgp num': 8,
      'osd pool default pg autoscale mode': 'off',
      // A placement group without replicas stays `laggy` for good once its lease has expired, by default after 16 s of SIGSTOP.
      'osd pool default read lease ratio': 100,
      'osd crush chooseleaf type': 0,
      'mon allow pool size one': true,
      'mon allow pool delete': true,
      'mon max pg per osd': 1000,
      'mon data avail crit': 0,
      'paxos propose interval': 0.05,
      'mgr initial modules': '""',
      // The directory has no modules. Loading Debian's takes 6 s of CPU, and `ceph df` needs none.
      'mgr module path': join(this.folder, 'mgr.x'),
      'mgr stats period': 1,
    };
    return Object.entries(settings)
      .map(([key, value]) => `${key} = ${value}\n`)
      .join('');
  }

  /** The daemon ends with this process. */
  private spawnDaemon(program: string, name: string, ...args: readonly string[]): void {
    mkdirSync(join(this.folder, name), { recursive: true });
    const output = openSync(join(this.folder, 'run', `${name}.out`), 'a');
    const argv = ['--pdeathsig', 'KILL', program, '-f', '-c', this.conf, '--name', name, ...args];
    this.daemons.set(name, spawn('setpriv', argv, { stdio: ['ignore', output, output] }));
    closeSync(output);
  }
}

/** An entry of a keyring. A key is its type, the time of its creation, its length, and 16 bytes for AES. */
function keyOf(name: string, caps: Readonly<Record<string, string>>): string {
  const key = Buffer.concat([Buffer.from('010000000000000000001000', 'hex'), randomBytes(16)]).toString('base64');
  return `[${name}]\nkey = ${key}\n${Object.entries(caps)
    .map(([service, rights]) => `caps ${service} = "${rights}"\n`)
    .join('')}`;
}
