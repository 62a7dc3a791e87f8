import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../root.js';

const SUBNET = '10.0.0';
const BRIDGE = 'br0';
const HERE = 199;
const SLOW_SWITCH = join(ROOT, 'test/harness/daemons/slow-switch.c');

/** What is wrong with the network as one machine has it. */
interface Troubles {
  /** Whose packets do not arrive. */
  readonly deafTo: Set<number>;
  /** Of packets that arrive: how many of 100 do not. */
  lossPercent: number;
}

/**
 * Machines on a network of their own: a network namespace each, and one for the switch between them, so that nothing of it
 * is on this machine's own network. What goes wrong is done by the kernel to real packets. Needs root.
 */
export class Lan {
  private readonly troubles: Troubles[] = [];
  private slowSwitch: ChildProcess | undefined;

  private constructor(private readonly prefix: string) {}

  static make(prefix: string, machines: number): Lan {
    const lan = new Lan(prefix);
    try {
      ip('netns', 'add', lan.switch);
      ip('-n', lan.switch, 'link', 'add', BRIDGE, 'type', 'bridge');
      ip('-n', lan.switch, 'link', 'set', BRIDGE, 'up');
      for (let at = 0; at < machines; at++) lan.add(at);
      return lan;
    } catch (error) {
      lan.dispose();
      throw error;
    }
  }

  address(at: number): string {
    return `${SUBNET}.${at + 1}`;
  }

  /** The name of its network namespace. */
  machine(at: number): string {
    return `${this.prefix}-${at}`;
  }

  /** Plugs the network of this process into the switch. @returns its number, for {@link address} and as the sender in {@link cut} */
  plugHere(): number {
    ip('link', 'add', this.prefix, 'type', 'veth', 'peer', 'name', 'here', 'netns', this.switch);
    ip('-n', this.switch, 'link', 'set', 'here', 'master', BRIDGE, 'up');
    ip('address', 'add', `${this.address(HERE)}/24`, 'dev', this.prefix);
    ip('link', 'set', this.prefix, 'up');
    return HERE;
  }

  /** Program and arguments that run a program on a machine, in the same process. */
  on(at: number): readonly string[] {
    return ['nsenter', `--net=/run/netns/${this.machine(at)}`, '--'];
  }

  /** As {@link on}, for a daemon that creates interfaces: `/sys` shows those of its machine. Its mounts are not visible here. */
  withOwnSys(at: number): readonly string[] {
    return [...this.on(at), 'unshare', '--mount', '--propagation=private', 'sh', join(ROOT, 'tools/own-network.sh')];
  }

  /** Packets of `from` do not reach `to` any more; in the other direction they do. */
  cut(from: number, to: number): void {
    this.of(to).deafTo.add(from);
    this.apply(to);
  }

  /** An unplugged machine exchanges no frames at all, and keeps its carrier. */
  setPlugged(at: number, isPlugged: boolean): void {
    ip('-n', this.switch, 'link', 'set', cableOf(at), ...(isPlugged ? ['master', BRIDGE] : ['nomaster']));
  }

  /** Without a carrier, as when its switch is off. */
  setCarrier(at: number, hasCarrier: boolean): void {
    ip('-n', this.switch, 'link', 'set', cableOf(at), hasCarrier ? 'up' : 'down');
  }

  /** Gives a machine a new network namespace, as a reboot does. It keeps its MAC address. */
  reset(at: number): void {
    const [{ address }] = JSON.parse(ip('-n', this.machine(at), '-json', 'link', 'show', 'eth0')) as [{ address: string }];
    ip('-n', this.switch, 'link', 'delete', cableOf(at));
    ip('netns', 'delete', this.machine(at));
    this.add(at, ['address', address]);
  }

  /** Everybody loses so many of 100 packets that arrive. */
  lose(percent: number): void {
    for (const [at, troubles] of this.troubles.entries()) {
      troubles.lossPercent = percent;
      this.apply(at);
    }
  }

  /** Has a switch ready that delivers everything so much later. */
  async prepareDelay(ms: number, folder: string): Promise<void> {
    const program = join(folder, 'slow-switch');
    const { status, stderr } = spawnSync('gcc', ['-O2', '-o', program, SLOW_SWITCH], { encoding: 'utf8' });
    if (status !== 0) throw new Error(`gcc: ${stderr}`);
    const args = ['netns', 'exec', this.switch, program, `${ms}`, ...this.cables()];
    this.slowSwitch = spawn('ip', args, { stdio: ['ignore', 'pipe', 'inherit'] });
    await once(this.slowSwitch.stdout ?? this.slowSwitch, 'data');
  }

  /** From now on everything takes longer. Nothing is lost, and no connection broken. */
  delay(): void {
    this.slowSwitch?.kill('SIGUSR1');
    this.plug('nomaster');
  }

  heal(): void {
    if (this.slowSwitch !== undefined) {
      this.plug(`master ${BRIDGE}`);
      this.slowSwitch.kill('SIGTERM');
      this.slowSwitch = undefined;
    }
    for (const [at, troubles] of this.troubles.entries()) {
      if (troubles.deafTo.size + troubles.lossPercent === 0) continue;
      troubles.deafTo.clear();
      troubles.lossPercent = 0;
      this.apply(at);
    }
  }

  dispose(): void {
    this.slowSwitch?.kill('SIGKILL');
    for (const name of [...this.troubles.keys()].map((at) => this.machine(at)).concat(this.switch))
      if (existsSync(`/run/netns/${name}`)) ip('netns', 'delete', name);
  }

  private add(at: number, nicOptions: readonly string[] = []): void {
    const [machine, cable] = [this.machine(at), cableOf(at)];
    this.troubles[at] = { deafTo: new Set(), lossPercent: 0 };
    ip('netns', 'add', machine);
    ip('-n', this.switch, 'link', 'add', cable, 'type', 'veth', 'peer', 'name', 'eth0', ...nicOptions, 'netns', machine);
    ip('-n', this.switch, 'link', 'set', cable, 'master', BRIDGE, 'up');
    ip('-n', machine, 'link', 'set', 'lo', 'up');
    ip('-n', machine, 'address', 'add', `${this.address(at)}/24`, 'dev', 'eth0');
    ip('-n', machine, 'link', 'set', 'eth0', 'up');
  }

  private cables(): string[] {
    return [...this.troubles.keys()].map(cableOf);
  }

  /** All of them at the same moment. */
  private plug(where: string): void {
    const input = this.cables().map((cable) => `link set ${cable} ${where}\n`);
    const { status, stderr } = spawnSync('ip', ['-n', this.switch, '-batch', '-'], { input: input.join(''), encoding: 'utf8' });
    if (status !== 0) throw new Error(`ip: ${stderr}`);
  }

  private get switch(): string {
    return `${this.prefix}-switch`;
  }

  private of(at: number): Troubles {
    const troubles = this.troubles[at];
    if (troubles === undefined) throw new RangeError(`there is no machine ${at}`);
    return troubles;
  }

  private apply(at: number): void {
    const { deafTo, lossPercent } = this.of(at);
    const input = [
      ...[...deafTo].map((from) => `ip saddr ${this.address(from)} drop`),
      ...(lossPercent === 0 ? [] : [`iifname eth0 numgen random mod 100 < ${lossPercent} drop`]),
    ];
    const lines = [
      'table ip faults',
      'delete table ip faults',
      'table ip faults {',
      'chain arriving { type filter hook input priority 0;',
      ...input,
      '}',
      '}',
    ];
    const { status, stderr } = spawnSync('ip', ['netns', 'exec', this.machine(at), 'nft', '-f', '-'], {
      input: `${lines.join('\n')}\n`,
      encoding: 'utf8',
    });
    if (status !== 0) throw new Error(`nft: ${stderr}\n${lines.join('\n')}`);
  }
}

const cableOf = (at: number): string => `m${at}`;

function ip(...args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync('ip', args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`ip ${args.join(' ')}: ${stderr}`);
  return stdout;
}
