import { Fault } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { ipBatch } from '../../host/network/ip.js';
import { run } from '../../host/programs/process.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { byDepth, isBelow, type MountSpec } from '../spec/mount.js';
import type { NicSpec } from '../spec/nic.js';
import { type DeviceChanges, hasHostSide, hostMtuOf } from '../spec/device-changes.js';
import { adjustHostSide, placingLines, runHostCommands } from '../nics/host-interface.js';
import type { NicHostSide } from '../nics/nic-host-side.js';
import type { MadeSources } from './made-sources.js';
import { innerLines } from '../nics/routed-addresses.js';
import { mountTarget, type Target } from './mount-target.js';
import type { NicLimits } from '../nics/nic-limits.js';
import { bindPort } from '../nics/switch-ports.js';
import { ignoreRouters } from '../../host/network/forwarding.js';

/** Options that only repeat the defaults of a bind mount. */
const IMPLIED_OPTIONS: ReadonlySet<string> = new Set([
  'bind',
  'rbind',
  'rw',
  'defaults',
  'optional',
  'create=dir',
  'create=file',
  'relatime',
]);
const PROPAGATION = /^r?(private|slave|shared|unbindable)$/;

/** A mount's options in the words of `incus-sidecar mount`. */
export function liveMountOptions(mount: MountSpec): string[] {
  const options = mount.options.filter((option) => !IMPLIED_OPTIONS.has(option)).map((option) => option.replace(PROPAGATION, '$1'));
  return [
    ...(mount.readonly ? ['ro'] : []),
    ...options,
    ...(mount.recursive ? ['recursive'] : []),
    ...(mount.idmapped ? ['idmap'] : []),
    ...(mount.isFile ? ['file'] : []),
  ];
}

const mtuWords = (mtu: number | undefined): string => (mtu === undefined ? '' : ` mtu ${mtu}`);

/** Hotplugs the mounts and NICs of one running container. */
export class LiveDevices {
  constructor(
    private readonly sidecarPath: string,
    private readonly sources: MadeSources,
    private readonly limits: Pick<NicLimits, 'set'>,
    private readonly init: ProcessIdentity,
    private readonly hostSide: NicHostSide,
    /** See `withHostPath`. */
    private readonly resolve: (mount: MountSpec) => Promise<MountSpec>,
  ) {}

  /**
   * Removes before it adds: a target or a name may pass from one device to another.
   * @param kept The other mounts, which stay in view when one above them comes or goes.
   */
  async changeMounts({ removed, added }: DeviceChanges<MountSpec>, kept: readonly Target[], undo: Undo): Promise<void> {
    for (const mount of removed) {
      await this.unmount(mount, kept);
      undo.add(`mount ${mount.device} again`, () => this.mount(mount, kept));
    }
    for (const mount of added.toSorted(byDepth)) {
      await this.mount(mount, kept);
      undo.add(`unmount ${mount.device}`, () => this.unmount(mount, kept));
    }
  }

  async changeNics({ removed, added, adjusted }: DeviceChanges<NicSpec>, undo: Undo): Promise<void> {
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

  private async mount(given: MountSpec, kept: readonly Target[]): Promise<void> {
    const mount = await this.resolve(given);
    await this.sources.make(mount);
    try {
      if (mount.shadowed !== true) await this.mountMade(mount, kept);
      await this.sources.mounted(mount);
    } catch (error) {
      await this.sources.remove(mount);
      throw error;
    }
  }

  private async mountMade(mount: MountSpec, kept: readonly Target[]): Promise<void> {
    const target = await this.target(mount);
    await this.sidecar(`Failed to add mount for device "${mount.device}"`, [
      'mount',
      ...this.task(),
      mount.source,
      target,
      liveMountOptions(mount).join(','),
      ...(await this.innerTargets(mount, target, kept)),
    ]);
  }

  private async unmount(mount: MountSpec, kept: readonly Target[]): Promise<void> {
    if (mount.shadowed !== true) {
      const target = await this.target(mount);
      // Only device files in /dev go away with their device: everything else may have been there before it.
      const placeholder = mount.made?.kind === 'node' && target.startsWith('/dev/') ? ['placeholder'] : [];
      const inner = await this.innerTargets(mount, target, kept);
      await this.sidecar(`Failed to remove mount of device "${mount.device}"`, [
        'unmount',
        ...this.task(),
        target,
        ...placeholder,
        ...inner,
      ]);
    }
    await this.sources.remove(mount);
  }

  /** Does not look at unrelated mounts, whose disks may be stalled. @param target Where `mount` leads to. */
  private async innerTargets(mount: Target, target: string, kept: readonly Target[]): Promise<string[]> {
    const inner = kept.filter((other) => isBelow(other, mount) || isBelow(other, { target })).sort(byDepth);
    return Promise.all(inner.map((other) => this.target(other)));
  }

  /** The container may change a link concurrently. The mount is made with the container's own rights, so it gains nothing by that. */
  private target(mount: Target): Promise<string> {
    return mountTarget(`/proc/${this.init.pid}/root`, mount);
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
      await this.tool(`Failed to remove device "${nic.device}"`, ['nsenter', netns, '--', 'ip', 'link', 'delete', name]);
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
    return this.tool(attempted, ['nsenter', `--net=/proc/${this.init.pid}/ns/net`, '--', ...argv]);
  }

  private task(): [string, string] {
    return [String(this.init.pid), this.init.startTicks];
  }

  private sidecar(attempted: string, args: readonly string[]): Promise<void> {
    return this.tool(attempted, [this.sidecarPath, ...args]);
  }

  private async tool(attempted: string, argv: readonly [string, ...string[]]): Promise<void> {
    const result = await run(argv);
    if (result.exitCode !== 0)
      throw new Fault('internal', `${attempted}: ${result.stderr.trim() || `exit status ${result.exitCode}`}`, { argv });
  }
}
