import type { Undo } from '@incus/base/undo.js';
import { ipBatch } from '../../host/network/ip.js';
import { run } from '../../host/programs/process.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import type { NicSpec } from '../spec/nic.js';
import { type DeviceChanges, hasHostSide, hostMtuOf } from '../spec/device-changes.js';
import { adjustHostSide, placingLines, runHostCommands } from '../nics/host-interface.js';
import type { NicHostSide } from '../nics/nic-host-side.js';
import { innerLines } from '../nics/routed-addresses.js';
import type { NicLimits } from '../nics/nic-limits.js';
import { bindPort } from '../nics/switch-ports.js';
import { runForDevice } from './device-tools.js';
import { ignoreRouters } from '../../host/network/forwarding.js';

const mtuWords = (mtu: number | undefined): string => (mtu === undefined ? '' : ` mtu ${mtu}`);

/** Hotplugs the NICs of one running container. */
export class LiveNics {
  constructor(
    private readonly limits: Pick<NicLimits, 'set'>,
    private readonly init: ProcessIdentity,
    private readonly hostSide: NicHostSide,
  ) {}

  async change({ removed, added, adjusted }: DeviceChanges<NicSpec>, undo: Undo): Promise<void> {
    for (const nic of removed) {
      undo.add(`attach ${nic.device} again`, () => this.attach(nic));
      await this.detach(nic);
    }
    for (const nic of added) {
      undo.add(`detach ${nic.device}`, () => this.detach(nic));
      await this.attach(nic);
    }
    for (const [before, after] of adjusted) {
      undo.add(`change ${after.device} back`, () => this.adjust(after, before));
      await this.adjust(before, after);
    }
  }

  /** The inner end is created inside at once, so its name and address never show on the host. */
  private async attach(nic: NicSpec): Promise<void> {
    if (!hasHostSide(nic)) return this.attachWhole(nic);
    const inner = `name ${nic.name} address ${nic.hwaddr}${mtuWords(nic.mtu)} netns ${this.init.pid}`;
    await this.hostSide.change(undefined, nic);
    await ipBatch([`link add ${nic.hostName}${mtuWords(hostMtuOf(nic))} type veth peer ${inner}`]);
    await ignoreRouters(nic.hostName);
    await ipBatch(placingLines(nic));
    await runHostCommands(nic);
    await bindPort(nic);
    await this.configure(nic);
    await this.limits.set(nic, undefined);
  }

  /** The interface has a temporary name until it is inside, because the host may have one with its final name. */
  private async attachWhole(nic: NicSpec): Promise<void> {
    await this.hostSide.change(undefined, nic);
    await this.hostSide.started([nic], this.init.pid);
    const parent = nic.parent ?? '';
    const passing = nic.kind === 'physical' ? parent : `mac${this.init.pid}`;
    const hwaddr = nic.hwaddr === '' ? '' : ` address ${nic.hwaddr}`;
    const mtu = mtuWords(nic.mtu);
    if (nic.kind === 'physical')
      await ipBatch([`link set dev ${parent} down`, ...(hwaddr + mtu === '' ? [] : [`link set dev ${parent}${hwaddr}${mtu}`])]);
    else {
      const mode = nic.mode ?? (nic.kind === 'ipvlan' ? 'l3s' : 'bridge');
      await ipBatch([`link add ${passing} link ${parent}${hwaddr}${mtu} type ${nic.kind} mode ${mode}`]);
    }
    await ipBatch([`link set ${passing} netns ${this.init.pid} name ${nic.name}`]);
    await this.configure(nic);
  }

  /** Sets the addresses that the guest cannot get by DHCP. */
  private async configure({ device, name, routed }: NicSpec): Promise<void> {
    if (routed === undefined) return;
    for (const line of [`link set dev ${name} up`, ...innerLines(name, routed)])
      await this.inside(`Failed to configure device "${device}"`, ['ip', ...line.split(' ')]);
  }

  /** Also removes a NIC whose attachment failed halfway. */
  private async detach(nic: NicSpec): Promise<void> {
    if (nic.kind === 'physical') return this.hostSide.change(nic, undefined);
    const netns = `--net=/proc/${hasHostSide(nic) ? 'self' : this.init.pid}/ns/net`;
    const name = hasHostSide(nic) ? nic.hostName : nic.name;
    const found = await run(['nsenter', netns, '--', 'ip', 'link', 'show', 'dev', name]);
    if (found.exitCode === 0)
      await runForDevice(`Failed to remove device "${nic.device}"`, ['nsenter', netns, '--', 'ip', 'link', 'delete', name]);
    await this.hostSide.change(nic, undefined);
  }

  private async adjust(before: NicSpec, after: NicSpec): Promise<void> {
    await this.hostSide.change(before, after);
    if (hasHostSide(after)) {
      await adjustHostSide(before, after);
      await this.limits.set(after, before);
    }
    if (after.mtu === undefined || before.mtu === after.mtu) return;
    await this.inside(`Failed to set the MTU of device "${after.device}"`, ['ip', 'link', 'set', after.name, 'mtu', String(after.mtu)]);
  }

  private inside(attempted: string, argv: readonly string[]): Promise<void> {
    return runForDevice(attempted, ['nsenter', `--net=/proc/${this.init.pid}/ns/net`, '--', ...argv]);
  }
}
