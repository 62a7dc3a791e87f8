import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../fixtures/until.js';

/** The file behind a loop device whose flushes are slow: bindfs serves it, and strace delays the syncs of bindfs. */
export class SlowDisk {
  readonly image: string;
  private readonly mountPoint: string;
  private server: ChildProcess | undefined;

  constructor(private readonly folder: string) {
    this.mountPoint = join(folder, 'served');
    this.image = join(this.mountPoint, 'image');
  }

  async start(flushMs: number): Promise<void> {
    const source = join(this.folder, 'source');
    for (const path of [source, this.mountPoint]) mkdirSync(path, { recursive: true });
    // The delay replaces the sync, so the host's own disk adds nothing to it.
    const delay = ['--trace=fsync,fdatasync', `--inject=fsync,fdatasync:retval=0:delay_enter=${flushMs}ms`];
    const tracer = ['--daemonize', '--follow-forks', '--seccomp-bpf', `--output=${join(this.folder, 'syncs')}`, ...delay];
    this.server = spawn('strace', [...tracer, 'bindfs', '-f', source, this.mountPoint], { stdio: 'inherit' });
    await until(() => spawnSync('mountpoint', ['--quiet', this.mountPoint]).status === 0, 5_000, 'bindfs to mount');
  }

  /** The device answers nothing until {@link resume}. */
  stall(): void {
    this.server?.kill('SIGSTOP');
  }

  resume(): void {
    this.server?.kill('SIGCONT');
  }

  dispose(): void {
    spawnSync('umount', ['--lazy', this.mountPoint]);
    this.server?.kill('SIGKILL');
  }
}
