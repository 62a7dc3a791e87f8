/** Reads the configuration of a Proxmox container, `pct.conf`. */
import { posix } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import type { Guest, GuestDisk, GuestNic } from './guest.js';
import { BOOKKEEPING, count, Items, macOf, mebibytes, nonEmpty, type Settings } from './items.js';
import { devicesOf, FIREWALL, isOn, optionsOf, readProxmoxSettings, sizeOf } from './proxmox-settings.js';

const ENTRYPOINT =
  'The container runs /sbin/init, and does not start without it. Launch its OCI image instead, or set lxc.init.cmd in raw.lxc';

/** @param hasFirewall Its backup has rules in `pct.fw`. @throws Fault `invalid` */
export function readProxmoxContainer(text: string, hasFirewall = false): Guest {
  const items = new Items();
  const { settings, common } = readProxmoxSettings(text, items);
  const root = {
    id: 'rootfs',
    path: '/',
    from: settings.from('rootfs.volume', 'rootfs.size'),
    bytes: sizeOf(settings.text('rootfs.size')),
  };
  const disks = [root, ...mountPointsOf(settings)];
  if (new Set(disks.map(({ path }) => path)).size < disks.length) throw invalid('Two mount points of the container have the same path');
  if (hasFirewall) items.omit([items.add('archive', 'file', 'pct.fw')], FIREWALL);
  items.omit(settings.matching(/^net\d+\.firewall$/), FIREWALL);
  items.omit(settings.matching(/^(lxc\.|dev\d+$)/), 'It depends on the former host. Add a device, or use raw.lxc or raw.idmap');
  remarkOnAddresses(settings);
  if (settings.text('entrypoint') === '/sbin/init') items.skip(settings.from('entrypoint'), 'The default');
  else items.omit(settings.from('entrypoint'), ENTRYPOINT);
  items.skip(settings.from('ostype'), BOOKKEEPING);
  return items.complete({
    format: 'proxmox',
    type: 'container',
    ...common,
    name: settings.read('hostname', nonEmpty),
    architecture: settings.read('arch', nonEmpty),
    cpus: settings.read('cores', count),
    memoryBytes: settings.read('memory.current', mebibytes) ?? { value: 512 * 1024 ** 2, from: [] },
    isPrivileged: { value: !isOn(settings.text('unprivileged')), from: settings.from('unprivileged') },
    hasNesting: settings.read('features.nesting', isOn),
    disks,
    nics: nicsOf(settings),
  });
}

function remarkOnAddresses(settings: Settings): void {
  const { items } = settings;
  const all = settings.matching(/^(net\d+\.(ip|gw)6?|nameserver|searchdomain)$/);
  const setByHost = devicesOf(settings, /^net\d+$/)
    .filter((id) => isOn(settings.text(`${id}.host-managed`)))
    .flatMap((id) => optionsOf(settings, id).filter((item) => all.includes(item)));
  items.omit(
    settings.text('ostype') === 'unmanaged' ? all : setByHost,
    'The files of the container do not have it. Set it in the container',
  );
  items.skip(all, 'Proxmox has written it into the files of the container');
}

/** vzdump takes only volumes with `backup=1`. */
function mountPointsOf(settings: Settings): GuestDisk[] {
  return devicesOf(settings, /^mp\d+$/).flatMap((id) => {
    const text = (option: string): string => settings.text(`${id}.${option}`);
    const isOfHost = text('volume').startsWith('/');
    if (isOfHost || !isOn(text('backup'))) {
      const advice = isOfHost ? 'It is a path of the former host. Copy the data, and add a disk' : 'Set backup=1, and make a new backup';
      settings.items.omit(optionsOf(settings, id), `The backup does not contain this mount point. ${advice}`);
      return [];
    }
    const from = settings.from(...['volume', 'mp', 'size', 'backup', 'ro'].map((option) => `${id}.${option}`));
    return [{ id, from, path: posix.resolve('/', text('mp')), bytes: sizeOf(text('size')), isReadonly: isOn(text('ro')) }];
  });
}

function nicsOf(settings: Settings): GuestNic[] {
  return devicesOf(settings, /^net\d+$/).map((id) => {
    const address = settings.read(`${id}.hwaddr`, macOf);
    return {
      id,
      from: [...(address?.from ?? []), ...settings.from(...['name', 'type', 'bridge', 'link_down'].map((option) => `${id}.${option}`))],
      model: 'veth',
      name: nonEmpty(settings.text(`${id}.name`)),
      network: settings.text(`${id}.bridge`),
      hwaddr: address?.value,
      vlan: settings.read(`${id}.tag`, count),
      isDisconnected: isOn(settings.text(`${id}.link_down`)),
    };
  });
}
