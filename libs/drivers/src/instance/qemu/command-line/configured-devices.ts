import type { DiskSpec } from '../../spec/disk.js';
import { pciSpecs } from '../../spec/host-device.js';
import { bootOrder } from '../options/boot-order.js';
import { CONFIG_PORT } from './built-in-devices.js';
import type { QemuObject } from '../guest-agents.js';
import { hasFirstLayout, rulesOf } from '../hardware/guest-hardware.js';
import { placeIn } from '../hardware/vm-layout.js';
import type { PciePorts } from '../hardware/pcie-ports.js';
import { diskDevice, diskNode, ioThread, portFor } from '../devices/qemu-disks.js';
import { functionDevice } from '../devices/qemu-passthrough.js';
import { deviceId, diskIdentity } from '../options/qemu-names.js';
import { nicDevice, nicNetdev } from '../devices/qemu-nics.js';
import { device, json, type Words } from '../options/qemu-options.js';
import type { QemuPlan } from './qemu-plan.js';
import { SataPorts } from '../devices/sata-ports.js';
import { shareWords } from '../devices/qemu-shares.js';

/** A device of the configuration that takes its port when it is rendered. */
interface Pending {
  readonly name: string;
  readonly render: () => Words;
}

interface Context {
  readonly plan: QemuPlan;
  readonly ports: PciePorts;
  readonly sata: SataPorts;
  readonly bootIndexes: ReadonlyMap<string, number>;
}

const compare = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));
const byName = (devices: readonly Pending[]): Pending[] => devices.toSorted((a, b) => compare(a.name, b.name));

/**
 * The devices of the instance's configuration, in the order in which Incus and LXD give out ports and SCSI ids: NICs by name, the root
 * disk, other disks by name, shared directories by path, then PCI devices and GPUs by name.
 */
export function configuredDevices(plan: QemuPlan, ports: PciePorts): Words {
  const sata = new SataPorts(plan.spec.disks, plan.spec.architecture, plan.layout);
  return [...sata.controllers.flatMap((one) => device(one)), ...inOrder({ plan, ports, sata, bootIndexes: bootOrder(plan.spec) })];
}

function inOrder(context: Context): Words {
  const { plan, ports } = context;
  const kinds = new Map(pciSpecs(plan.spec).map((spec) => [spec.device, spec.kind]));
  const [nics, passed, disks] = [nicsOf(context), passedOf(context), disksOf(context)];
  const shares = (list: QemuPlan['shares']): Pending[] =>
    list.map((share) => ({ name: share.spec.device, render: () => shareWords(share, ports.nextFor(share.spec.device), plan.hardware) }));
  const render = (devices: readonly Pending[]): Words => devices.flatMap((one) => one.render());
  if (hasFirstLayout(plan.hardware)) return render([...nics, ...passed, ...disks, ...shares(plan.shares)]);

  const kindOf = ({ name }: Pending): string => kinds.get(name) ?? 'card';
  const sorted = plan.shares.toSorted((a, b) => compare(a.spec.target, b.spec.target));
  const isGrouped = ({ spec, socket }: (typeof sorted)[number]): boolean =>
    !plan.spec.config[`volatile.${spec.device}.bus`] && (rulesOf(plan.hardware).groupsShares || socket === undefined);
  const words = [
    ...render(byName([...nics, ...passed.filter((one) => kindOf(one) === 'interface')])),
    ...render([...disks.slice(0, 1), ...byName(disks.slice(1))]),
    ...sorted.flatMap((share) => {
      if (!isGrouped(share)) return render(shares([share]));
      // Its functions stay empty, because a device in a shared port cannot be removed. Guests find a share by its tag.
      for (let taken = share.socket === undefined ? 1 : 2; taken > 0; taken--) ports.shared(CONFIG_PORT);
      return [];
    }),
    ...render(byName(passed.filter((one) => kindOf(one) === 'function'))),
    ...render(byName(passed.filter((one) => kindOf(one).startsWith('card')))),
  ];
  return [...words, ...render(shares(sorted.filter(isGrouped)))];
}

const nicsOf = ({ plan, ports, bootIndexes }: Context): Pending[] =>
  plan.nics.map((nic) => {
    const name = nic.spec.device;
    const render = (): Words => [
      ...json('-netdev', nicNetdev(nic)),
      ...device(nicDevice(nic, bootIndexes.get(name), nic.spec.bus === 'usb' ? undefined : ports.nextFor(name))),
    ];
    return { name, render };
  });

/** The functions of one card share a port: drivers of GPUs look for the audio function beside their own. */
function passedOf({ plan, ports, bootIndexes }: Context): Pending[] {
  return [...new Set(plan.functions.map((passed) => passed.device))].map((name) => {
    const functions = plan.functions.filter((passed) => passed.device === name);
    const render = (): Words => {
      const { bus } = ports.nextFor(name);
      return functions.flatMap((passed, at) => {
        const bootIndex = at === 0 ? bootIndexes.get(name) : undefined;
        if (hasFirstLayout(plan.hardware))
          return device(functionDevice(passed, bootIndex, at === 0 ? { bus, addr: '00.0' } : ports.next()));
        const first = at === 0 && functions.length > 1 ? { multifunction: true as const } : {};
        return device(functionDevice(passed, bootIndex, { bus, addr: `00.${at}`, ...first }));
      });
    };
    return { name, render };
  });
}

const disksOf = ({ plan, ports, sata, bootIndexes }: Context): Pending[] =>
  plan.disks.map((disk) => {
    const { spec } = disk;
    const thread = ioThread(spec);
    const render = (): Words => [
      ...(thread === undefined ? [] : json('-object', thread)),
      ...json('-blockdev', diskNode(disk)),
      ...device({
        ...diskDevice(spec, bootIndexes.get(spec.device), portFor(ports, spec)),
        ...diskIdentity(spec, plan.hardware),
        ...scsiIdOf(spec, plan),
        ...sata.placeOf(spec),
      }),
    ];
    return { name: spec.device, render };
  });

function scsiIdOf({ device: name, bus }: DiskSpec, { layout }: QemuPlan): QemuObject {
  const place = layout === undefined || bus !== 'virtio-scsi' ? undefined : placeIn(layout, deviceId(name));
  return place !== undefined && 'scsiId' in place ? { 'scsi-id': place.scsiId } : {};
}
