import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { loopDevicesOf } from '../fixtures/btrfs.js';
import { until } from '../fixtures/until.js';
import { ROOT } from './commands.js';
import { Outside, OUTSIDE_HOSTS } from './outside.js';

const COMMAND_MS = 400_000;
/** The first process of the lab. It makes the switches and collects orphans, and ends with its input: also when the test is killed. */
const INIT = 'for n in 0 1 2; do ip link add name switch$n up type bridge; done; touch $LAB/ready; cat; exit';

export interface Outcome {
  readonly status: number;
  /** Standard output and standard error. */
  readonly output: string;
}

/**
 * Throw-away machines for one page (see `lab.sh`). They share a PID namespace, so every process ends with the lab, and have no route
 * to the host or beyond it.
 */
export class Lab {
  readonly dir = mkdtempSync('/tmp/incus-ts-manual-');
  private readonly outside: Outside;
  private readonly env: NodeJS.ProcessEnv;
  private holder: ChildProcess | undefined;
  private init = '';
  private runs = 0;

  /** @param images A simplestreams tree. @param variables More environment for all machines. */
  constructor(images: string, variables: Readonly<Record<string, string>>) {
    this.outside = new Outside(this.dir, images);
    const path = [join(ROOT, 'bin'), join(this.dir, 'bin'), dirname(process.execPath), '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'].join(
      ':',
    );
    this.env = { ...variables, PATH: path, LAB: this.dir, REPOSITORY: ROOT, IMAGES: images, SSL_CERT_FILE: this.outside.certificateFile };
  }

  /** With the machine `one`. */
  async start(): Promise<void> {
    chmodSync(this.dir, 0o711);
    for (const name of ['bin', 'lab', 'mnt/shared']) mkdirSync(join(this.dir, name), { recursive: true });
    writeFileSync(join(this.dir, 'hosts'), `127.0.0.1 localhost\n127.0.0.2 ${OUTSIDE_HOSTS.join(' ')}\n`);
    await this.outside.start();
    const namespaces = ['--net', '--mount', '--uts', '--pid', '--kill-child', '--mount-proc', '--propagation=private'];
    this.holder = spawn('unshare', [...namespaces, 'sh', '-ec', `hostname lab; ${INIT}`], {
      env: this.env,
      stdio: ['pipe', 'ignore', 'inherit'],
    });
    await until(() => existsSync(join(this.dir, 'ready')), 30_000, 'the lab to start');
    this.init = readFileSync(`/proc/${this.holder.pid}/task/${this.holder.pid}/children`, 'utf8').trim();
    const { status, output } = await this.bash('machine one', []);
    if (status !== 0) throw new Error(`Cannot create a machine: ${output}`);
  }

  run(machine: string, script: string, input = ''): Promise<Outcome> {
    return this.bash('on "$0" "$1"', [machine, script], input);
  }

  /** The end of a machine's daemon log. */
  logOf(machine: string): string {
    const path = join(this.dir, machine, 'log/incusd.log');
    return existsSync(path) ? readFileSync(path, 'utf8').slice(-1500) : '';
  }

  async dispose(): Promise<void> {
    const { holder } = this;
    if (this.init !== '') await this.bash('stop_instances', []);
    const loops = loopDevicesOf(this.dir);
    if (holder !== undefined && holder.exitCode === null) {
      const ended = once(holder, 'exit');
      holder.stdin?.end();
      await ended;
    }
    for (const loop of loops) execFileSync('losetup', ['--detach', loop]);
    this.outside.stop();
    rmSync(this.dir, { recursive: true, force: true });
  }

  /** Output goes to a file: a pipe would stay open in the daemons that the script starts. */
  private async bash(script: string, args: readonly string[], input = ''): Promise<Outcome> {
    const file = join(this.dir, `lab/${++this.runs}`);
    writeFileSync(`${file}.in`, input);
    const [stdin, stdout] = [openSync(`${file}.in`, 'r'), openSync(file, 'a')];
    const bash = ['bash', '-c', `. "$REPOSITORY/test/manual/lab.sh"; ${script}`, ...args];
    const child = spawn('nsenter', ['-t', this.init, '-p', '-n', '-m', '-u', ...bash], {
      env: this.env,
      stdio: [stdin, stdout, stdout],
      timeout: COMMAND_MS,
    });
    for (const descriptor of [stdin, stdout]) closeSync(descriptor);
    const [status] = (await once(child, 'exit')) as [number | null];
    return { status: status ?? 128, output: readFileSync(file, 'utf8') };
  }
}
