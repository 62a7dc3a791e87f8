/** A daemon under measurement, ours or a stock one, with its own client. */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

/**
 * @import { Agent } from 'node:http'
 * @import { Instance } from '@incus/api/instances/instance.js'
 */

/**
 * @template Metadata
 * @typedef {{ type: string, status_code: number, error: string, operation: string, metadata: Metadata }} Reply
 */

export class Daemon {
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #process;

  /** @param {string} name @param {string} program @param {string} client @param {string} libraries @param {string} subnet */
  constructor(name, program, client, libraries, subnet, dir = mkdtempSync(join(tmpdir(), `incus-bench-${name}-`))) {
    this.name = name;
    this.program = program;
    this.client = client;
    /** @type {NodeJS.ProcessEnv} */
    this.environment = { ...process.env, ...(libraries === '' ? {} : { LD_LIBRARY_PATH: libraries }) };
    delete this.environment.NODE_EXTRA_CA_CERTS;
    this.dir = dir;
    spawnSync('chmod', ['711', this.dir]);
    this.socket = join(this.dir, 'unix.socket');
    this.bridge = `bn${name}0`;
    this.subnet = subnet;
  }

  /** @returns Milliseconds until the daemon says that it is ready. */
  async start() {
    const started = performance.now();
    const log = openSync(join(this.dir, 'out'), 'a');
    this.#process = spawn(this.program, ['--logfile', join(this.dir, 'log')], {
      env: { ...this.environment, INCUS_DIR: this.dir },
      stdio: ['ignore', log, log],
    });
    for (;;) {
      const ready = await this.call('GET', '/internal/ready').then(
        (reply) => reply.status_code === 200,
        () => false,
      );
      if (ready) return performance.now() - started;
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  async stop() {
    const running = this.#process;
    if (running === undefined) return;
    const gone = once(running, 'exit');
    running.kill('SIGTERM');
    await gone;
    this.#process = undefined;
  }

  get pid() {
    const pid = this.#process?.pid;
    if (pid === undefined) throw new Error(`The daemon "${this.name}" is not running`);
    return pid;
  }

  rssMiB() {
    return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${this.pid}/status`, 'utf8'))?.[1]) / 1024;
  }

  /**
   * @template [Metadata=unknown]
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @param {Agent} [agent]
   * @returns {Promise<Reply<Metadata>>} A body that is not JSON is returned as `metadata`.
   */
  call(method, path, body, agent) {
    return new Promise((resolve, reject) => {
      const outgoing = request({ socketPath: this.socket, method, path, agent, headers: { host: 'unix.socket' } }, (response) => {
        /** @type {Buffer[]} */
        const chunks = [];
        response.on('data', (chunk) => chunks.push(chunk));
        response.once('end', () => {
          const buffer = Buffer.concat(chunks);
          try {
            resolve(response.headers['content-type']?.includes('json') ? JSON.parse(buffer.toString()) : { metadata: buffer });
          } catch (error) {
            reject(error);
          }
        });
      });
      outgoing.once('error', reject);
      if (Buffer.isBuffer(body)) outgoing.setHeader('content-type', 'application/octet-stream');
      outgoing.end(body === undefined ? undefined : Buffer.isBuffer(body) ? body : JSON.stringify(body));
    });
  }

  /**
   * @template [Metadata=unknown]
   * @param {string} method
   * @param {string} path
   * @param {unknown} [body]
   * @returns {Promise<{ metadata: Metadata }>} The finished operation.
   */
  async operation(method, path, body) {
    const started = await this.call(method, path, body);
    if (started.type === 'error') throw new Error(`${this.name}: ${method} ${path}: ${started.error}`);
    /** @type {Reply<{ metadata: Metadata }>} */
    const done = await this.call('GET', `${started.operation}/wait`);
    if (done.type === 'error') throw new Error(`${this.name}: ${method} ${path}: ${done.error}`);
    return done.metadata;
  }

  /** @param {readonly string[]} args */
  incus(args) {
    const environment = { ...this.environment, INCUS_DIR: this.dir, INCUS_CONF: join(this.dir, 'conf') };
    const running = promisify(execFile)(this.client, args, { env: environment, maxBuffer: 1 << 28 });
    // Commands that create something read its configuration from a pipe.
    running.child.stdin?.end();
    return running;
  }

  async addPool() {
    await this.call('POST', '/1.0/storage-pools', { name: 'default', driver: 'dir' });
  }

  async addBridge() {
    await this.call('POST', '/1.0/networks', {
      name: this.bridge,
      type: 'bridge',
      config: { 'ipv4.address': `${this.subnet}.1/21`, 'ipv6.address': 'none' },
    });
    await this.call('PUT', '/1.0/profiles/default', {
      config: {},
      devices: { root: { type: 'disk', path: '/', pool: 'default' }, eth0: { type: 'nic', network: this.bridge, name: 'eth0' } },
    });
  }

  /** @param {string} path @param {string} alias */
  async importImage(path, alias) {
    /** @type {{ metadata: { fingerprint: string } }} */
    const { metadata } = await this.operation('POST', '/1.0/images', readFileSync(path));
    await this.call('POST', '/1.0/images/aliases', { name: alias, target: metadata.fingerprint });
  }

  async clear() {
    /** @type {Reply<Instance[]>} */
    const { metadata } = await this.call('GET', '/1.0/instances?recursion=1');
    await inParallel(metadata, 4, async (instance) => {
      if (instance.status !== 'Stopped')
        await this.operation('PUT', `/1.0/instances/${instance.name}/state`, { action: 'stop', force: true, timeout: -1 });
      await this.operation('DELETE', `/1.0/instances/${instance.name}`);
    });
  }

  async dispose() {
    await this.clear();
    /** @type {Reply<string[]>} */
    const images = await this.call('GET', '/1.0/images');
    for (const url of images.metadata) await this.operation('DELETE', url);
    await this.call('PUT', '/1.0/profiles/default', { config: {}, devices: {} });
    await this.call('DELETE', `/1.0/networks/${this.bridge}`);
    for (const pool of ['default', 'btrfs']) await this.call('DELETE', `/1.0/storage-pools/${pool}`);
    await this.stop();
    spawnSync('sh', ['-c', 'grep " $0/" /proc/self/mountinfo | cut -d" " -f5 | sort -r | xargs -r umount -l', this.dir]);
    rmSync(this.dir, { recursive: true, force: true });
  }
}

/** @param {readonly number[]} values */
export const median = (values) => [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;

/** @param {() => Promise<unknown>} work */
export async function timed(work) {
  const started = performance.now();
  await work();
  return performance.now() - started;
}

/**
 * @template T
 * @param {readonly T[]} items @param {number} clients @param {(item: T) => Promise<unknown>} work
 */
export async function inParallel(items, clients, work) {
  const waiting = items.values();
  const client = async () => {
    for (const item of waiting) await work(item);
  };
  await Promise.all(Array.from({ length: clients }, client));
}
