/** What the daemon adds to a virtual machine: time at its start and for each command, and memory. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, readlinkSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@incus/client/index.js';
import { connectToSocket } from '@incus/drivers/host/sockets/unix-connection.js';
import { ConfinedTree } from '@incus/drivers/image/archive/confined-tree.js';
import { AgentClient } from '@incus/drivers/instance/qemu/agent/agent-client.js';
import { execThrough } from '@incus/drivers/instance/qemu/agent/agent-exec.js';
import { readIdentity } from '@incus/drivers/instance/qemu/agent/agent-identity.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { machineFiles } from '../fixtures/machine.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

const BOOT_MS = 120_000;
/** Until an idle daemon has given back the memory that it does not need. */
const REST_MS = 25_000;

export async function timed(work: () => PromiseLike<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

const booted = (log: string): Promise<void> =>
  until(() => existsSync(log) && readFileSync(log, 'latin1').includes('guest ready'), BOOT_MS, 'the guest to boot');

/** One daemon with a `dir` pool, a bridge, and the small image unpacked. */
export class MachineBench {
  private constructor(
    private readonly daemon: TestDaemon,
    private readonly incus: Awaited<ReturnType<typeof connect>>,
  ) {}

  static async start(): Promise<MachineBench> {
    const { image, agents } = machineFiles();
    process.env['INCUS_AGENT_PATH'] = agents;
    const daemon = await TestDaemon.start({ name: 'bench-machines' });
    daemon.ok(['storage', 'create', 'default', 'dir']);
    daemon.ok(['network', 'create', 'vmbr0', 'ipv4.address=10.117.32.1/24', 'ipv6.address=none']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
    daemon.ok(['profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=vmbr0']);
    daemon.ok(['profile', 'set', 'default', 'security.secureboot=false', 'limits.memory=512MiB']);
    daemon.ok(['image', 'import', image, '--alias', 'tiny']);
    daemon.ok(['create', 'tiny', 'v1', '--vm']);
    return new MachineBench(daemon, await connect({ socket: join(daemon.dir, 'unix.socket') }));
  }

  /** From the request until the process of QEMU runs, and until the guest runs and the request is answered. */
  async start(): Promise<[process: number, answer: number]> {
    const began = Date.now();
    const answer = await timed(() => this.incus.instances.start('v1'));
    // The daemon records the process as soon as it exists.
    const { mtimeMs } = statSync(join(this.daemon.dir, 'run/v1/init'));
    this.daemon.ok(['stop', '--force', 'v1']);
    return [mtimeMs - began, answer];
  }

  /** Until the guest has booted: by a launch, then by bare QEMU with the same command line and disk. */
  async launch(): Promise<[ours: number, bare: number]> {
    const ours = await timed(() => this.boot('fresh'));
    const { pid } = await this.incus.instances.state('fresh');
    const argv = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').slice(0, -1);
    this.daemon.ok(['stop', '--force', 'fresh']);
    // The firmware boots for the first time again.
    const settings = readlinkSync(join(this.volume('fresh'), 'qemu.nvram'));
    copyFileSync(join('/usr/share/OVMF', settings), join(this.volume('fresh'), settings));
    const bare = await this.bootBare(argv);
    this.daemon.ok(['delete', 'fresh']);
    return [ours, bare];
  }

  /** The command `true`: through the daemon, and sent straight to the agent. */
  async commands(rounds: number): Promise<[ours: number, direct: number][]> {
    await this.bootWithAgent('shell');
    const identity = await ConfinedTree.use(this.volume('shell'), readIdentity);
    if (identity === undefined) throw new Error('the machine has no certificates');
    const agent = new AgentClient(
      () => connectToSocket(join(this.daemon.dir, 'run/shell'), 'agent'),
      async () => identity,
    );
    const direct = async (): Promise<void> => {
      const session = await execThrough(agent, { command: ['true'], environment: {}, user: 0, group: 0, cwd: '/', terminal: undefined });
      session.stdin.end();
      await Promise.all([text(session.stdout), session.exited]);
    };
    // After a command, each side makes the connections for its next one.
    const atRest = (work: () => Promise<unknown>): Promise<number> => pause(700).then(() => timed(work));
    const times: [number, number][] = [];
    for (let round = 0; round < rounds; round++)
      times.push([await atRest(() => this.incus.instances.run('shell', ['true'])), await atRest(direct)]);
    agent.close();
    return times;
  }

  /** In bytes, for machines whose agents are connected. */
  async memoryPerMachine(count: number): Promise<number> {
    const used = async (): Promise<number> => {
      await pause(REST_MS);
      this.daemon.ok(['query', '/internal/debug/gc']);
      return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(readFileSync(`/proc/${this.daemon.pid}/status`, 'utf8'))?.[1]);
    };
    const before = await used();
    await Promise.all(Array.from({ length: count }, (_, index) => this.bootWithAgent(`idle${index}`)));
    return ((await used()) - before) / count;
  }

  dispose(): Promise<void> {
    this.incus.close();
    return this.daemon.dispose();
  }

  private volume(name: string): string {
    return join(this.daemon.dir, 'storage-pools/default/virtual-machines', name);
  }

  private async boot(name: string): Promise<void> {
    if ((await this.daemon.incusInBackground(['launch', 'tiny', name, '--vm'])) !== 0) throw new Error(`could not launch ${name}`);
    await booted(join(this.daemon.dir, 'logs', name, 'console.log'));
  }

  private async bootWithAgent(name: string): Promise<void> {
    await this.boot(name);
    const answers = async (): Promise<boolean> => (await this.daemon.incusInBackground(['exec', name, '--', 'true'])) === 0;
    await until(answers, BOOT_MS, 'the agent to answer', SLOW_POLL_MS);
  }

  /** Without the agent's socket, which needs the daemon. */
  private async bootBare([program = '', ...words]: readonly string[]): Promise<number> {
    const cwd = mkdtempSync(join(this.daemon.dir, 'bare-'));
    const args = words
      .filter((word, index) => word !== '-S' && !`${word} ${word.startsWith('-') ? words[index + 1] : ''}`.includes('vsock'))
      .map((word) => (word.startsWith('socket,id=console,') ? `${word},logfile=console.log` : word));
    const qemu = spawn(program, args, { cwd, stdio: ['ignore', 'ignore', 'inherit'] });
    const ended = once(qemu, 'exit');
    try {
      return await timed(() => booted(join(cwd, 'console.log')));
    } finally {
      qemu.kill('SIGKILL');
      await ended;
      rmSync(cwd, { recursive: true });
    }
  }
}
