import {
  chmodSync,
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { type Bed, PROGRAMS } from './bed.js';

/** Process 1 carries out each line that the test writes to a pipe. */
const INIT = `test -p /witness/orders || mkfifo /witness/orders
exec 3<>/witness/orders
true >/witness/ready
while :; do read -r order <&3 && eval "$order"; done
`;

/** A directory of the host that a guest has as `/witness`. It brings scripts and programs in, and the marks of successes out. */
export class Witness {
  readonly directory: string;

  constructor(bed: Bed, name: string) {
    this.directory = bed.directory(name);
    bed.directory(this.path('seen'));
    bed.directory(this.path('scratch'));
    this.write('scratch-file', '');
    this.write('log', '');
    this.write('init', INIT);
    for (const program of PROGRAMS) copyFileSync(join(bed.daemon.programs, program), this.path(program));
    const { logs } = bed.daemon;
    if (logs !== undefined) bed.defer(() => copyFileSync(this.path('log'), join(logs, `${basename(this.directory)}.log`)));
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  has(name: string): boolean {
    return existsSync(this.path(name));
  }

  read(name: string): string {
    return readFileSync(this.path(name), 'latin1');
  }

  write(name: string, text: string): void {
    writeOpenFile(this.path(name), text);
  }

  /** The names in `/witness/seen`. */
  marks(): Set<string> {
    return new Set(readdirSync(this.path('seen')));
  }

  forgetInit(): void {
    rmSync(this.path('ready'), { force: true });
  }

  /** Makes process 1 run a line of the shell. @throws Error if it has ended */
  order(line: string): void {
    const pipe = openSync(this.path('orders'), constants.O_WRONLY | constants.O_NONBLOCK);
    writeSync(pipe, `${line}\n`);
    closeSync(pipe);
  }
}

/** Writes a file that all users may change. */
export function writeOpenFile(path: string, text = ''): void {
  writeFileSync(path, text);
  chmodSync(path, 0o666);
}
