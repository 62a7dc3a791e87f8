import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { Undo } from '@incus/base/undo.js';
import { readRecord, writeRecord } from '../../../host/files/record-file.js';
import { nicChanges } from '../../spec/device-changes.js';
import type { VmNicSpec } from '../../spec/nic.js';
import { adjustHostSide } from '../../nics/host-interface.js';
import { NicHostSide } from '../../nics/nic-host-side.js';
import { NicLimits } from '../../nics/nic-limits.js';
import { addUnboundPort, bindPort, type HostPort } from '../../nics/switch-ports.js';
import type { Hotplug } from './hotplug.js';
import type { ReadyNic } from '../devices/qemu-nics.js';
import { linkAttribute } from '../../../network/links/link-files.js';
import { makeTap, MULTI_QUEUE, openTap, removeTaps } from '../devices/tap-devices.js';
import { requireFreeHostNames } from '../../nics/host-names.js';
import { readdir, rm } from '../../../host/lanes/files.js';

interface MadeNics {
  readonly nics: readonly ReadyNic[];
  readonly descriptors: readonly number[];
}

interface StartOptions {
  /** The host's kernel moves packets itself. */
  readonly isInKernel: boolean;
  /** The first open file that QEMU gets with its start. */
  readonly firstDescriptor: number;
  readonly queuesOf: (nic: VmNicSpec) => number;
  /** The guest runs on another member until {@link VmNics.arrive}. */
  readonly isArriving: boolean;
}

/** Physical NICs use PCI passthrough: see `PciPassthrough`. */
const hasTap = ({ kind }: VmNicSpec): boolean => kind !== 'physical';

/** The host sides of one VM's NICs, with their firewall rules, routes and limits. Each is recorded before it is created. */
export class VmNics {
  private readonly hostSide: NicHostSide;
  private readonly limits: NicLimits;
  private readonly file: string;
  /** Lists the ports of OVN that wait for an arriving guest. */
  private readonly unbound: string;

  constructor(
    runDir: string,
    private readonly key: string,
  ) {
    this.hostSide = new NicHostSide(runDir, key);
    this.limits = new NicLimits(runDir, key);
    this.file = join(runDir, key, 'taps.json');
    this.unbound = join(runDir, key, 'unbound-ports.json');
  }

  /** For a start. @returns Also the open files that QEMU is to get, which the caller closes. */
  async make(all: readonly VmNicSpec[], { isInKernel, firstDescriptor, queuesOf, isArriving }: StartOptions): Promise<MadeNics> {
    const nics = all.filter(hasTap);
    await this.removeRecorded();
    await requireFreeHostNames(nics);
    await this.record(nics);
    await this.hostSide.prepare(nics);
    const [ready, descriptors]: [ReadyNic[], number[]] = [[], []];
    const give = (file: number): string => String(firstDescriptor + descriptors.push(file) - 1);
    for (const spec of nics) {
      const [ifname, queues] = [this.nameOf(spec), queuesOf(spec)];
      await this.makeOne(spec, queues);
      await (isArriving ? addUnboundPort(spec) : bindPort(spec));
      // QEMU opens the other taps by name, before it drops its rights.
      const tap = spec.kind === 'macvlan' ? { fds: openTap(spec, ifname, queues).map(give) } : { ifname };
      ready.push({ spec, tap, queues, isInKernel });
    }
    if (isArriving)
      await writeRecord(
        this.unbound,
        nics.map(({ hostName, ovnPort }) => ({ hostName, ovnPort })),
      );
    return { nics: ready, descriptors };
  }

  /** Call when the guest runs on this member. Safe to repeat, and without a migration. */
  async arrive(): Promise<void> {
    for (const port of (await readRecord<HostPort[]>(this.unbound)) ?? []) await bindPort(port);
    await rm(this.unbound, { force: true });
  }

  /** Changes the NICs of a running guest. */
  async change(had: readonly VmNicSpec[], wanted: readonly VmNicSpec[], live: Hotplug, undo: Undo): Promise<void> {
    const [before, after] = [had.filter(hasTap), wanted.filter(hasTap)];
    const { removed, added, adjusted } = nicChanges(before, after);
    await requireFreeHostNames(after, before);
    await this.record([...before, ...after]);
    await this.hostSide.record([...before, ...after]);
    for (const nic of removed) {
      undo.add(`attach ${nic.device} again`, () => this.plug(nic, live));
      await this.unplug(nic, live);
    }
    for (const nic of added) {
      undo.add(`detach ${nic.device}`, () => this.unplug(nic, live));
      await this.plug(nic, live);
    }
    for (const [old, nic] of adjusted) {
      undo.add(`change ${nic.device} back`, () => this.adjust(nic, old, live));
      await this.adjust(old, nic, live);
    }
    await this.record(after);
  }

  /** Safe to repeat, and where there was nothing. */
  async clear(): Promise<void> {
    await this.removeRecorded();
    await rm(this.unbound, { force: true });
    await this.limits.end();
    await this.hostSide.clear();
  }

  /** Also deletes the record: other NICs may get these names later. */
  private async removeRecorded(): Promise<void> {
    await removeTaps((await readRecord<string[]>(this.file)) ?? []);
    await rm(this.file, { force: true });
  }

  private async plug(nic: VmNicSpec, live: Hotplug): Promise<void> {
    await this.hostSide.change(undefined, nic);
    const queues = await live.queuesFor(nic);
    await this.makeOne(nic, queues);
    await bindPort(nic);
    await live.addNic(nic, openTap(nic, this.nameOf(nic), queues));
    if (nic.isDisconnected === true) await live.setLink(nic);
  }

  /** Also detaches a NIC that was attached half-way. */
  private async unplug(nic: VmNicSpec, live: Hotplug): Promise<void> {
    await live.removeNic(nic.device);
    await removeTaps([this.nameOf(nic)]);
    await this.hostSide.change(nic, undefined);
  }

  private async adjust(before: VmNicSpec, after: VmNicSpec, live: Hotplug): Promise<void> {
    if (before.isDisconnected !== after.isDisconnected) await live.setLink(after);
    await this.hostSide.change(before, after);
    if (after.kind === 'macvlan') return;
    await adjustHostSide(before, after);
    const hasDiscipline = (before.limits?.discipline ?? after.limits?.discipline) !== undefined;
    await this.limits.set(after, before, hasDiscipline ? await this.queuesOf(after, live) : 1);
  }

  private async makeOne(nic: VmNicSpec, queues: number): Promise<void> {
    await makeTap(nic, this.nameOf(nic), queues);
    if (nic.kind !== 'macvlan') await this.limits.set(nic, undefined, queues);
  }

  /** A tap device lists only the queues that the guest uses now, and the VM may have had more CPUs when it got the NIC. */
  private async queuesOf(nic: VmNicSpec, live: Hotplug): Promise<number> {
    const listed = (await readdir(`/sys/class/net/${nic.hostName}/queues`)).filter((name) => name.startsWith('tx-')).length;
    const isMultiQueue = (Number(await linkAttribute(nic.hostName, 'tun_flags')) & MULTI_QUEUE) !== 0;
    return isMultiQueue ? Math.max(listed, await live.queuesFor(nic), 2) : 1;
  }

  private async record(nics: readonly VmNicSpec[]): Promise<void> {
    await writeRecord(
      this.file,
      nics.map((nic) => this.nameOf(nic)),
    );
  }

  /** Host sides of macvlan NICs have no name in the configuration. */
  private nameOf({ device, hostName }: VmNicSpec): string {
    return hostName === '' ? `mv${createHash('sha256').update(`${this.key}/${device}`).digest('hex').slice(0, 12)}` : hostName;
  }
}
