import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { type RunningProcess, start } from '../../host/programs/process.js';
import { statfs } from '../../host/lanes/files.js';
import { copyFailure } from './tree-copy.js';

/** Little changes during a pass this short, so a further one would not shorten the last. */
const SHORT_PASS_MS = 1_000;
const DRAFT_PASSES_MAX = 3;
/** ext4, XFS, btrfs and F2FS by their `f_type`, as in `begin_draft` of `mirror.c`. */
const DRAFTED_FILE_SYSTEMS: ReadonlySet<number> = new Set([0xef53, 0x58465342, 0x9123683e, 0xf2f52010]);

/** Elsewhere a draft copies nothing. */
export const canDraft = async (source: string): Promise<boolean> => DRAFTED_FILE_SYSTEMS.has((await statfs(source)).type);

export interface MirrorOrder {
  readonly sidecar: string;
  readonly source: string;
  /** What it holds is replaced. After a failure the caller removes it. */
  readonly target: string;
  /** Guests can reach one of the paths. Neither may then have a symbolic link in it. */
  readonly isOnHost?: boolean;
}

/** A copy in passes, whose writers pause only for the last one. See `mirror.c`. */
export class Mirror {
  private readonly answers: AsyncIterator<string>;
  private readonly complaint: Promise<string>;

  private constructor(
    private readonly program: RunningProcess,
    readonly order: MirrorOrder,
  ) {
    this.answers = createInterface({ input: program.stdout })[Symbol.asyncIterator]();
    this.complaint = text(program.stderr).catch(String);
  }

  static async open(order: MirrorOrder): Promise<Mirror> {
    const { sidecar, source, target, isOnHost } = order;
    return new Mirror(await start([sidecar, 'mirror', ...(isOnHost ? ['--host'] : []), source, target]), order);
  }

  /** Copies what it can while the source changes. */
  draft(signal?: AbortSignal): Promise<void> {
    return this.until(signal, async () => {
      for (let pass = 0; pass < DRAFT_PASSES_MAX; pass++) {
        const beganMs = performance.now();
        this.program.stdin.write('d');
        if ((await this.answers.next()).done) await this.requireSuccess(signal);
        if (performance.now() - beganMs < SHORT_PASS_MS) return;
      }
    });
  }

  /** Copies the rest. Nothing may write to the source meanwhile. */
  finish(signal?: AbortSignal): Promise<void> {
    return this.until(signal, () => {
      this.program.stdin.write('f');
      return this.requireSuccess(signal);
    });
  }

  /** Safe to repeat. Call it between passes. */
  async close(): Promise<void> {
    this.program.stdin.end();
    await this.program.exited;
  }

  private async requireSuccess(signal: AbortSignal | undefined): Promise<void> {
    const exitCode = await this.program.exited;
    signal?.throwIfAborted();
    if (exitCode !== 0) throw await copyFailure(this.order.source, { exitCode, stderr: await this.complaint });
  }

  private async until(signal: AbortSignal | undefined, work: () => Promise<void>): Promise<void> {
    const kill = (): void => this.program.kill('SIGKILL');
    signal?.throwIfAborted();
    signal?.addEventListener('abort', kill);
    await work().finally(() => signal?.removeEventListener('abort', kill));
  }
}
