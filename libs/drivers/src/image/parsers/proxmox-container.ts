/** Reads the configuration of a Proxmox container, `pct.conf`. */
import { posix } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import type { Guest, GuestDisk, GuestNic, MissingDisk } from './guest.js';
import { BOOKKEEPING, count, Items, macOf, mebibytes, nonEmpty, type Settings } from './items.js';
import { devicesOf, FIREWALL, isOn, optionsOf, readProxmoxSettings, sizeOf } from './proxmox-settings.js';
import { addressesOf, containerKeys, nicOptions, remarkOnTuning } from './proxmox-keys.js';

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
  const { saved, missing } = mountPointsOf(settings);
  const disks = [root, ...saved];
  const missingDisks = [...missing, ...bindMountsOf(settings)];
  remarkOnTuning(settings);
  if (new Set(disks.map(({ path }) => path)).size < disks.length) throw invalid('Two mount points of the container have the same path');
  if (hasFirewall) items.warn('other', [items.add('archive', 'file', 'pct.fw')], FIREWALL);
  remarkOnHost(settings);
  remarkOnAddresses(settings);
  if (settings.text('entrypoint') === '/sbin/init') items.skip(settings.from('entrypoint'), 'The default');
  else items.warn('boots', settings.from('entrypoint'), ENTRYPOINT, true);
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
    keys: containerKeys(settings),
    missingDisks,
    disks,
    nics: nicsOf(settings),
  });
}

function remarkOnHost(settings: Settings): void {
  const { items } = settings;
  const ofHost = settings.keys.filter((key) => /^(lxc\.|dev\d+$)/.test(key));
  const isStandard = (key: string): boolean => /^(c 10:(200|229) |(path=)?\/dev\/(net(\/tun)?|fuse)([ ,]|$))/.test(settings.text(key));
  items.skip(
    settings.from('features.keyctl', 'features.fuse', ...ofHost.filter(isStandard)),
    'Every container has keyctl, /dev/fuse and /dev/net/tun',
  );
  items.warn(
    'other',
    settings.from(...ofHost.filter((key) => !isStandard(key))),
    'Some settings depend on the former host. Add a device of type gpu, usb or unix-char, or use raw.lxc or raw.idmap',
  );
  items.warn(
    'data',
    settings.from('features.mount'),
    'The container cannot mount file systems. Add them as disks, or set security.syscalls.intercept.mount.allowed',
  );
}

function remarkOnAddresses(settings: Settings): void {
  const { items } = settings;
  const all = settings.matching(/^(net\d+\.(ip|gw)6?|nameserver|searchdomain|timezone)$/);
  const setByHost = devicesOf(settings, /^net\d+$/)
    .filter((id) => isOn(settings.text(`${id}.host-managed`)))
    .flatMap((id) => optionsOf(settings, id).filter((item) => all.includes(item)));
  items.warn(
    'reachable',
    settings.text('ostype') === 'unmanaged' ? all : setByHost,
    'The files of the container do not have its network settings. Set them in the container',
  );
  items.skip(all, 'Proxmox has written it into the files of the container');
}

/** vzdump takes only volumes with `backup=1`. */
function mountPointsOf(settings: Settings): { saved: GuestDisk[]; missing: MissingDisk[] } {
  const [saved, missing]: [GuestDisk[], MissingDisk[]] = [[], []];
  for (const id of devicesOf(settings, /^mp\d+$/)) {
    const text = (option: string): string => settings.text(`${id}.${option}`);
    const disk = { id, path: posix.resolve('/', text('mp')), bytes: sizeOf(text('size')), isReadonly: isOn(text('ro')) };
    const hostPath = text('volume').startsWith('/') ? text('volume') : undefined;
    if (hostPath !== undefined || !isOn(text('backup'))) missing.push({ ...disk, hostPath, from: optionsOf(settings, id) });
    else saved.push({ ...disk, from: settings.from(...['volume', 'mp', 'size', 'backup', 'ro'].map((option) => `${id}.${option}`)) });
  }
  return { saved, missing };
}

/** Those of `lxc.mount.entry` that hold data. */
function bindMountsOf(settings: Settings): MissingDisk[] {
  const holdsData = (key: string): boolean =>
    key.startsWith('lxc.mount.entry.') && /^\/(?!(dev|proc|sys|run|lib|usr)\b)/.test(settings.text(key));
  return settings.keys.filter(holdsData).map((key, index) => {
    const [hostPath, path = '', , options = ''] = settings.text(key).split(/\s+/);
    return { id: `mount${index}`, from: settings.from(key), hostPath, path: posix.resolve('/', path), isReadonly: /\bro\b/.test(options) };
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
      addresses: addressesOf(settings, id),
      options: nicOptions(settings, id),
      vlan: settings.read(`${id}.tag`, count),
      isDisconnected: isOn(settings.text(`${id}.link_down`)),
      firewall: settings.read(`${id}.firewall`, (text) => isOn(text) || undefined),
    };
  });
}
