import { randomUUID } from 'node:crypto';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { messageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { ConfinedServer, type LentDirectory } from '@incus/drivers/host/kernel/confined-server.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { sandbox } from '@incus/drivers/host/programs/process.js';
import { isPresent } from '@incus/drivers/host/lanes/files.js';
import type { Log } from '../../../core/log.js';
import { Loop } from '../../../core/loop.js';
import type { BucketServer } from '../core/open-buckets.js';
import { explained } from './explained.js';
import { Calls, type Opened, type Order, RequestSchema, type S3Setup } from './s3-calls.js';

/** A process that does not confirm an order in this time is killed, so that no deleted key stays valid. */
const ORDER_MS = 30_000;
const MESSAGE_LENGTH_MAX = 64 * 1024;
const SAID_LENGTH_MAX = 2000;
/** Buffers are reused. By default malloc returns them to the kernel, which then has to clear each page again. */
const ENVIRONMENT = {
  MALLOC_MMAP_THRESHOLD_: '8388608',
  MALLOC_TRIM_THRESHOLD_: '67108864',
  MALLOC_ARENA_MAX: '2',
};

/** What the process may ask for. */
export interface S3Source {
  setup(): S3Setup;
  /** Runs `work` with the directory of a bucket. No deletion or resize begins before it ends. @throws Fault */
  withVolume<T>(id: string, work: (directory: string) => Promise<T>): Promise<T>;
  readonly log: Log;
}

/** The bundle beside the daemon's, or the compiler's output with the checkout around it. */
async function findCode(): Promise<{ readonly script: string; readonly needs: string }> {
  const bundle = fileURLToPath(new URL('./incusd-s3.cjs', import.meta.url));
  if (await isPresent(bundle)) return { script: bundle, needs: bundle };
  const root = fileURLToPath(new URL('../../../../../..', import.meta.url));
  return { script: join(root, 'apps/incusd/dist/storage/buckets/s3/main.js'), needs: root };
}

/** One run of the S3 process, as the daemon sees it. */
export class S3Process implements BucketServer {
  /** Resolves with the reason when the process is gone. */
  readonly ended: Promise<string>;
  private readonly calls: Calls<Order>;
  private readonly lent = new Map<string, Promise<LentDirectory>>();
  private readonly setups = new Loop(
    () => this.order({ do: 'setup', setup: this.source.setup() }),
    (error) => this.abandon(error),
  );
  /** Until then it has no keys and no buckets. */
  private isReady = false;
  private said = '';

  private constructor(
    private readonly server: ConfinedServer,
    private readonly source: S3Source,
  ) {
    const { stdin, stdout, stderr, exited } = server.process;
    stderr.on('data', (chunk: Buffer) => (this.said = `${this.said}${chunk.toString()}`.slice(-SAID_LENGTH_MAX)));
    this.calls = new Calls(stdout, stdin, (request) => this.answer(request), MESSAGE_LENGTH_MAX);
    void this.calls.ended.then((error) => this.abandon(error));
    this.ended = exited.then((status) => `exit status ${status}: ${this.said.trim()}`, messageOf);
  }

  /** @param listener Is closed here. */
  static async start(listener: number, source: S3Source): Promise<S3Process> {
    const { script, needs } = await findCode();
    const sidecar = (await isPresent(sandbox.sidecar)) ? [sandbox.sidecar] : [];
    const confinement = { user: 's3', reads: [needs, join(dirname(process.execPath), '../lib')] } as const;
    return new S3Process(
      await ConfinedServer.start([process.execPath, script, ...sidecar], listener, { confinement, env: ENVIRONMENT }),
      source,
    );
  }

  get pid(): number {
    return this.server.process.pid;
  }

  async syncSetup(): Promise<void> {
    if (this.isReady) await this.setups.now();
  }

  async release(id: string): Promise<void> {
    if (!this.isReady) return;
    await this.syncSetup();
    try {
      await this.order({ do: 'close', id });
      const directory = this.lent.get(id);
      this.lent.delete(id);
      await (await directory)?.takeBack();
    } catch (error) {
      this.abandon(error);
      await this.ended;
    }
  }

  async whilePaused(id: string, work: () => Promise<void>): Promise<void> {
    const token = randomUUID();
    try {
      await this.calls.call({ do: 'pause', id, token });
      await work();
    } finally {
      // It fails if the process has ended. A new one may have changed objects since.
      await this.calls.call({ do: 'resume', token });
    }
  }

  async stop(): Promise<void> {
    this.server.process.kill('SIGKILL');
    await this.ended;
  }

  private abandon(error: unknown): void {
    this.said += `\n${messageOf(error).slice(0, SAID_LENGTH_MAX)}`;
    this.server.process.kill('SIGKILL');
  }

  private async order(order: Order): Promise<void> {
    const confirmed = this.calls.call(order).then(() => true);
    // A kill would not end the calls of a stalled pool, and would break the connections to all others.
    const waitsForPool = (): boolean =>
      order.do === 'close' &&
      lanes.silent.some(({ kind, name }) => (kind === 'pool' || kind === 'volume') && order.id.startsWith(`${name.split('/', 1)[0]}/`));
    while ((await within(ORDER_MS, confirmed)) === undefined)
      if (!waitsForPool()) throw new Error(`It did not answer in ${ORDER_MS / 1000} s`);
  }

  private async answer(body: unknown): Promise<unknown> {
    const request = RequestSchema.parse(body);
    switch (request.do) {
      case 'ready':
        this.isReady = true;
        return this.syncSetup();
      case 'open':
        return this.open(request.id);
      case 'own':
        return this.source.withVolume(request.id, async () => (await this.lent.get(request.id))?.own());
      case 'log':
        return this.source.log.error(request.fields, request.message);
      default:
        return request satisfies never;
    }
  }

  private async open(id: string): Promise<Opened> {
    try {
      return await this.source.withVolume(id, async (directory) => {
        const lent = this.lent.get(id) ?? this.server.lend(directory);
        this.lent.set(id, lent);
        lent.catch(() => this.lent.delete(id));
        return { path: (await lent).path };
      });
    } catch (error) {
      const { code, message } = explained(error, (fields, text) => this.source.log.error(fields, text));
      return { code, message };
    }
  }
}
