/** A host of its own for each member, to cut its links, and because a real mesh network has the same interfaces and addresses on all members. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import type { MemberHost } from '../fixtures/fake-cluster.js';
import { Lan } from '../harness/daemons/lan.js';

const PREFIX = `ito${process.pid}`;
let made = 0;

/** The client must reach the members to join one, so this process gets an address on their LAN. */
export const canMakeHosts = (): boolean =>
  process.getuid?.() === 0 && Object.keys(networkInterfaces()).every((name) => name === 'lo' || name.startsWith(PREFIX));

export class Hosts {
  /** Each keeps the mounts of its host while the daemon restarts. */
  private readonly keepers: ChildProcess[] = [];
  readonly all: MemberHost[] = [];

  private constructor(readonly lan: Lan) {}

  static async make(count: number): Promise<Hosts> {
    if (!canMakeHosts())
      throw new Error('--real and cuts of links need root and a network namespace of their own. See docs/internals/operator.md');
    const hosts = new Hosts(Lan.make(`${PREFIX}-${made++}`, count));
    try {
      hosts.lan.plugHere();
      for (let at = 0; at < count; at++) await hosts.add(at);
      return hosts;
    } catch (error) {
      hosts.dispose();
      throw error;
    }
  }

  dispose(): void {
    for (const keeper of this.keepers) keeper.kill('SIGKILL');
    this.lan.dispose();
  }

  private async add(at: number): Promise<void> {
    const [program = '', ...args] = this.lan.withOwnSys(at);
    const keeper = spawn(program, [...args, 'sh', '-c', 'echo; exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
    this.keepers.push(keeper);
    await once(keeper.stdout, 'readable');
    if (keeper.stdout.read() === null) throw new Error(`Failed to make the namespaces of host ${at + 1}`);
    this.all.push({
      within: ['nsenter', '--target', String(keeper.pid), '--net', '--mount', '--'],
      address: `${this.lan.address(at)}:8443`,
    });
  }
}
