import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { isGroup } from './process-group.js';

/** Each line lists all groups. At the end of its input it ends those of the last line, as the broker does. */
const SCRIPT = `while read -r line; do groups=$line; done
[ -n "$groups" ] || exit 0
kill -TERM $groups
for step in $(seq 30); do
  alive=; for group in $groups; do if kill -0 $group; then alive="$alive $group"; else kill -KILL -$group; fi; done
  groups=$alive; [ -n "$groups" ] || exit 0
  sleep 0.1
done
for group in $groups; do kill -KILL -$group; done`;

/** Ends the programs that this process has forked itself when it ends, also by SIGKILL. A shell waits for that on a pipe. */
export class GroupGuard {
  private readonly groups = new Set<number>();
  private shell: Socket | undefined;

  add(leader: number): void {
    if (!isGroup(leader)) return;
    this.shell ??= this.spawnShell();
    this.groups.add(leader);
    this.report();
  }

  remove(leader: number): void {
    if (this.groups.delete(leader)) this.report();
  }

  /** Ends the shell, unless it guards a program. */
  rest(): void {
    if (this.groups.size > 0) return;
    this.shell?.end();
    this.shell = undefined;
  }

  private report(): void {
    this.shell?.write(`${[...this.groups].join(' ')}\n`);
  }

  private spawnShell(): Socket | undefined {
    const child = spawn('/bin/sh', ['-c', SCRIPT], {
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
      cwd: '/',
      env: { PATH: '/usr/bin:/bin' },
    });
    const input = (child.stdin ?? undefined) as Socket | undefined;
    // The next program starts a new shell.
    const lost = (): void => {
      if (this.shell === input) this.shell = undefined;
    };
    child.once('error', lost).once('exit', lost).unref();
    return input?.on('error', lost).unref();
  }
}
