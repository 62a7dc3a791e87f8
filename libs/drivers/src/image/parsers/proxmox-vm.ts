/** Reads the configuration of a Proxmox VM, `qemu-server.conf`. */
import { unescape } from 'node:querystring';
import type { Guest, GuestDisk, GuestNic, MissingDisk } from './guest.js';
import { BUILT_IN, count, Items, macOf, mebibytes, MEDIUM, NO_MEDIUM, nonEmpty, PASSTHROUGH } from './items.js';
import { positive, type Settings, sourced, uuidOf } from './items.js';
import { devicesOf, FIREWALL, isOn, optionsOf, readProxmoxSettings, sizeOf } from './proxmox-settings.js';
import { addressesOf, diskOptions, nicOptions, remarkOnTuning, startupKeys } from './proxmox-keys.js';

const BUSES = ['ide', 'scsi', 'virtio', 'sata'] as const;
const NIC_MODELS = /^(virtio|e1000.*|i825\w+|ne2k_\w+|pcnet|rtl8139|vmxnet3)$/;
const CLOUD_INIT =
  'The cloud-init drive is not imported, so cloud-init may replace SSH host keys and addresses. Create /etc/cloud/cloud-init.disabled before the backup, or set cloud-init.* and add a disk with source=cloud-init:config';
const CLOUD_INIT_KEYS = /^(ci\w+|ipconfig\d+\..*|sshkeys|nameserver|searchdomain)$/;
/** The PCI slots of `net0` to `net5`. Further NICs are behind a bridge. */
const NIC_SLOTS = [18, 19, 20, 21, 22, 23];

/** What a backup has besides the configuration. */
export interface BackupContent {
  /** Sizes by name, such as `drive-scsi0`. A loose file has none yet. */
  readonly devices: ReadonlyMap<string, number | undefined>;
  readonly otherFiles: readonly string[];
}

/** @param backup Undefined: the configuration alone, whose disks are taken to be in a backup. @throws Fault `invalid` */
export function readProxmoxVm(text: string, backup?: BackupContent): Guest {
  const items = new Items();
  const { settings, common } = readProxmoxSettings(text, items);
  const stored = (key: string, device = `drive-${key}`): string | undefined =>
    optionsOf(settings, key).length > 0 && (backup?.devices.has(device) ?? true) ? device : undefined;
  const [variables, tpmState] = [stored('efidisk0'), stored('tpmstate0', 'drive-tpmstate0-backup')];
  const [{ disks, missingDisks, ids }, nics] = [disksOf(settings, backup), nicsOf(settings)];
  remarkOnTuning(settings);
  const known = new Set([variables, tpmState, ...disks.map(({ file }) => file)]);
  for (const [file, bytes] of backup?.devices ?? []) {
    if (known.has(file)) continue;
    const from = [items.add('archive', 'device', file)];
    if (file === 'vmstate') items.omit(from, 'Saved memory is not imported');
    else if (!file.startsWith('drive-') || isCloudInit(settings.text(`${file.slice('drive-'.length)}.file`)))
      items.skip(from, 'Incus generates the cloud-init drive');
    else disks.push({ id: file, from, bus: 'sata', bytes, file });
  }
  for (const name of backup?.otherFiles ?? [])
    items.warn('other', [items.add('archive', 'file', name)], name.endsWith('.fw') ? FIREWALL : 'Unknown file');
  items.warn('other', settings.from('args'), 'Arguments for QEMU are not imported. Set those that the guest needs in raw.qemu');
  items.warn('other', settings.matching(/^(hostpci|usb)\d+$/), PASSTHROUGH);
  items.omit(settings.from('agent'), 'Incus does not use the QEMU guest agent. Install incus-agent');
  const isSame = (key: string): boolean => /^(host|q35)$/.test(settings.text(key));
  const hardware = 'The VM gets the CPU of the host and a Q35 chipset';
  for (const key of ['cpu', 'machine']) items[isSame(key) ? 'skip' : 'omit'](settings.from(key), hardware);
  items.skip(settings.matching(/^(scsihw|vga|tablet|serial0)$/), BUILT_IN);
  const isEfi = settings.text('bios') === 'ovmf';
  const hasTpm2 = settings.text('tpmstate0.version') === 'v2.0';
  if (!hasTpm2)
    items.warn('boots', optionsOf(settings, 'tpmstate0'), 'Only TPM 2.0 is supported. Have the recovery key of an encrypted disk ready');
  const number = (key: string): number => count(settings.text(key)) ?? 1;
  const cpus = count(settings.text('vcpus')) ?? positive(number('sockets') * number('cores'));
  return items.complete({
    format: 'proxmox',
    type: 'virtual-machine',
    ...common,
    name: settings.read('name', nonEmpty),
    architecture: settings.read('arch', nonEmpty),
    isWindows: settings.read('ostype', (type) => type.startsWith('w')),
    cpus: sourced(cpus, settings.from('sockets', 'cores', 'vcpus')),
    memoryBytes: settings.read('memory.current', mebibytes) ?? { value: 512 * 1024 ** 2, from: [] },
    firmware: {
      value: isEfi ? (isOn(settings.text('efidisk0.pre-enrolled-keys')) ? 'secure-boot' : 'efi') : 'bios',
      from: settings.from('bios', ...(isEfi ? ['efidisk0.pre-enrolled-keys'] : [])),
    },
    uefiVariables: sourced(isEfi ? variables : undefined, optionsOf(settings, 'efidisk0')),
    tpm: hasTpm2 ? { value: tpmState ?? '', from: optionsOf(settings, 'tpmstate0') } : undefined,
    uuid: settings.read('smbios1.uuid', uuidOf),
    disks,
    nics,
    missingDisks,
    keys: startupKeys(settings),
    cloudInit: cloudInitOf(settings),
    bootOrder: bootOrderOf(settings, ids, nics),
  });
}

/** @returns Also the IDs of all disks, in the order in which Proxmox tries to boot them. */
function disksOf(
  settings: Settings,
  backup: BackupContent | undefined,
): { disks: GuestDisk[]; missingDisks: MissingDisk[]; ids: string[] } {
  const { items } = settings;
  const scsi = settings.text('scsihw').startsWith('virtio-scsi') ? 'virtio-scsi' : 'scsi';
  const [disks, missingDisks, ids]: [GuestDisk[], MissingDisk[], string[]] = [[], [], []];
  const hasLooseFiles = [...(backup?.devices.values() ?? [])].includes(undefined);
  for (const kind of BUSES)
    for (const id of devicesOf(settings, new RegExp(`^${kind}\\d+$`))) {
      const [volume, file, all] = [volumeOf(settings, id), `drive-${id}`, optionsOf(settings, id)];
      if (isCloudInit(volume)) continue;
      if (settings.text(`${id}.media`) === 'cdrom') {
        items[volume === 'none' ? 'skip' : 'omit'](all, volume === 'none' ? NO_MEDIUM : MEDIUM);
        continue;
      }
      ids.push(id);
      const bytes = backup?.devices.get(file) ?? sizeOf(settings.text(`${id}.size`));
      const isExcluded = settings.text(`${id}.backup`) !== '' && !isOn(settings.text(`${id}.backup`));
      if (backup === undefined ? isExcluded : !backup.devices.has(file)) {
        const hostPath = volume.startsWith('/') ? volume : undefined;
        missingDisks.push({ id, from: all, bytes, hostPath, ...(hasLooseFiles && !isExcluded && { file: `${file}.img` }) });
        continue;
      }
      const from = settings.from(...['file', 'volume', 'size', 'format', 'media', 'backup'].map((option) => `${id}.${option}`));
      const bus = kind === 'scsi' ? scsi : kind === 'virtio' ? 'virtio-blk' : kind;
      items.skip(settings.from(`${id}.discard`), 'Discards always reach the pool');
      disks.push({ id, from, bus, file, bytes, options: diskOptions(settings, id, bus) });
    }
  items.warn(
    'data',
    settings.matching(/^virtiofs\d+$/),
    'The backup lacks a shared directory of the former host. Copy it, and add it as a disk',
    true,
  );
  return { disks, missingDisks, ids };
}

const volumeOf = (settings: Settings, id: string): string => settings.text(`${id}.file`) || settings.text(`${id}.volume`);

const cloudInitDrives = (settings: Settings): string[] =>
  devicesOf(settings, /^(ide|sata|scsi)\d+$/).filter((id) => isCloudInit(volumeOf(settings, id)));

/** Custom snippets are not in a backup, and Windows reads a different format. */
function cloudInitOf(settings: Settings): Guest['cloudInit'] {
  const drives = cloudInitDrives(settings);
  const from = [...drives.flatMap((id) => optionsOf(settings, id)), ...settings.matching(CLOUD_INIT_KEYS)];
  if (drives.length === 0) settings.items.skip(from, 'The VM has no cloud-init drive');
  else settings.items.warn('reachable', from, CLOUD_INIT);
  if (drives.length === 0 || settings.text('cicustom') !== '' || settings.text('ostype').startsWith('w')) return undefined;
  const words = (key: string): string[] => settings.text(key).match(/[^\s,;]+/g) ?? [];
  return {
    from,
    user: settings.text('ciuser'),
    // A guest that has run has its password, and its user may have changed it.
    password: isOn(settings.text('template')) ? settings.text('cipassword') : '',
    sshKeys: unescape(settings.text('sshkeys')).match(/\S.*/g) ?? [],
    nameservers: words('nameserver'),
    searchDomains: words('searchdomain'),
  };
}

/** The model is usually the name of the option that has the address: `virtio=BC:24:11:00:00:01`. */
function nicsOf(settings: Settings): GuestNic[] {
  const hasCloudInit = cloudInitDrives(settings).length > 0;
  return devicesOf(settings, /^net\d+$/).map((id) => {
    const options = settings.keys.filter((key) => key.startsWith(`${id}.`)).map((key) => key.slice(id.length + 1));
    const named = options.find((option) => NIC_MODELS.test(option));
    const slot = NIC_SLOTS[Number(id.slice('net'.length))];
    const address = settings.read(`${id}.${named ?? 'macaddr'}`, macOf);
    return {
      id,
      from: [...(address?.from ?? []), ...settings.from(`${id}.model`, `${id}.bridge`, `${id}.link_down`)],
      model: named ?? settings.text(`${id}.model`),
      network: settings.text(`${id}.bridge`),
      hwaddr: address?.value,
      name: slot === undefined ? undefined : `${settings.text('machine').includes('q35') ? 'enp6s' : 'ens'}${slot}`,
      addresses: hasCloudInit ? addressesOf(settings, id.replace('net', 'ipconfig')) : [],
      options: nicOptions(settings, id),
      vlan: settings.read(`${id}.tag`, count),
      isDisconnected: isOn(settings.text(`${id}.link_down`)),
      firewall: settings.read(`${id}.firewall`, (text) => isOn(text) || undefined),
    };
  });
}

/** The legacy form has a letter for each kind: `c` is `bootdisk`, and `n` the NICs. */
function bootOrderOf(settings: Settings, disks: readonly string[], nics: readonly GuestNic[]): Guest['bootOrder'] {
  const from = settings.from('boot.order', 'boot.legacy', 'bootdisk');
  const ofLetter: Readonly<Record<string, readonly string[]>> = {
    c: [settings.text('bootdisk') || (disks[0] ?? '')],
    n: nics.map(({ id }) => id),
  };
  const legacy = (settings.text('boot.legacy') || 'cdn').split('').flatMap((letter) => ofLetter[letter] ?? []);
  const order = settings.text('boot.order') === '' ? legacy : settings.text('boot.order').split(';');
  const known = [...new Set(order)].filter((id) => disks.includes(id) || nics.some((nic) => nic.id === id));
  // Without a setting, Proxmox boots the first disk.
  return { value: from.length === 0 ? disks.slice(0, 1) : known, from };
}

/** A disk may have the word in its name, or in that of its storage. */
const isCloudInit = (volume: string): boolean => /[:/](vm-\d+-)?cloudinit(\.\w+)?$/.test(volume);
