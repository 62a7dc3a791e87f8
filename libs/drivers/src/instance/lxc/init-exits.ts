import { Socket } from 'node:net';
import { constants as os } from 'node:os';
import { dirname, join } from 'node:path';
import { openSync } from '../../host/lanes/blocking.js';
import { constants, isPresent, mkdir, rm } from '../../host/lanes/files.js';
import { runOk } from '../../host/programs/process.js';

/** The offsets in `struct lxc_msg`, and its size. */
const MESSAGE = { name: 4, value: 260, bytes: 264 };
const EXIT_CODE = 2;

/** @param status As from `waitpid`. @returns Undefined for a clean end. */
function crashIn(status: number): string | undefined {
  const signal = status & 0x7f;
  // The kernel reports a power-off as SIGINT, and a reboot as SIGHUP.
  if (status === 0 || signal === os.signals.SIGINT || signal === os.signals.SIGHUP) return undefined;
  return signal === 0 ? `Its init process ended with status ${status >> 8}` : `Its init process was killed by signal ${signal}`;
}

const asInShell = (status: number): number => ((status & 0x7f) === 0 ? status >> 8 : 128 + (status & 0x7f));

/** Hears how the init processes of containers end. LXC tells that to no hook, but writes it to a FIFO while that has a reader. */
export class InitExits {
  private readonly path: string;
  private fifo: Socket | undefined;

  constructor(
    lxcPath: string,
    private readonly onCrash: (key: string, cause: string, exitStatus: number) => void,
  ) {
    this.path = join('/run/lxc', lxcPath, 'monitor-fifo');
  }

  async open(): Promise<void> {
    await mkdir(dirname(this.path), { recursive: true });
    if (!(await isPresent(this.path))) await runOk(['mkfifo', '--mode=600', this.path]);
    // Also for writing, so that it does not end with each monitor.
    const fifo = new Socket({ fd: openSync(this.path, constants.O_RDWR | constants.O_NONBLOCK), writable: false });
    this.fifo = fifo.unref().on('readable', () => {
      for (let message: Buffer | null; (message = fifo.read(MESSAGE.bytes) as Buffer | null) !== null;) this.hear(message);
    });
  }

  async close(): Promise<void> {
    if (this.fifo === undefined) return;
    this.fifo.destroy();
    this.fifo = undefined;
    await rm(this.path, { force: true });
  }

  private hear(message: Buffer): void {
    const status = message.readInt32LE(MESSAGE.value);
    const cause = message.readInt32LE(0) === EXIT_CODE ? crashIn(status) : undefined;
    const key = message.toString('utf8', MESSAGE.name, message.indexOf(0, MESSAGE.name));
    if (cause !== undefined) this.onCrash(key, cause, asInShell(status));
  }
}
