import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { YamlValue } from '../yaml-value.js';
import { requireKnownKeys } from './known-keys.js';
import { GPU_ADVICE } from './service-keys.js';
import { deviceName, type Stack } from './stack.js';

const BLOCK = /^\/dev\/(disk\/|mapper\/|(sd|vd|xvd)[a-z]|(sr|loop|md|dm-|mmcblk|nbd|zd)\d|nvme\d+n\d|cdrom|dvd)/;
/** Directories whose devices the server can find by itself. */
const GROUPS: ReadonlyMap<string, string> = new Map([
  ['/dev/dri', 'gpu'],
  ['/dev/bus/usb', 'usb'],
]);
const DIRECTORY = /^\/dev\/(snd|dvb|input|net|vfio|dma_heap|serial|bus)$/;

/** With the owner and mode of the host's nodes, where the client sees them. Empty for a path that has none. */
function localNodes({ files }: Stack, source: string, path: string): ConfigMap[] {
  const nodesAt = (below: string, depth: number): ConfigMap[] => {
    const facts = files.stat(source + below);
    if (facts?.kind === 'directory' && depth > 0)
      return files.list(source + below).flatMap((name) => nodesAt(`${below}/${name}`, depth - 1));
    if (facts?.kind !== 'block' && facts?.kind !== 'character') return [];
    const owner = { uid: String(facts.uid), gid: String(facts.gid), mode: (facts.mode & 0o777).toString(8).padStart(4, '0') };
    return [{ type: facts.kind === 'block' ? 'unix-block' : 'unix-char', source: source + below, path: path + below, ...owner }];
  };
  return nodesAt('', 2);
}

function devicesOf(value: YamlValue, stack: Stack): (readonly [string, ConfigMap])[] {
  requireKnownKeys(value, ['source', 'target', 'permissions']);
  const source = value.get('source').text().replace(/\/+$/, '');
  const path = value.get('target').text().replace(/\/+$/, '') || source;
  if (!source.startsWith('/')) value.fail(`expected the path of a device. CDI names are not supported. ${GPU_ADVICE}`);
  if (!/^$|r.*w|w.*r/.test(value.get('permissions').text())) value.fail('a device is always readable and writable. Remove the permissions');
  const group = source === path ? GROUPS.get(source) : undefined;
  const found = stack.server.isLocal && group !== 'usb' ? localNodes(stack, source, path) : [];
  if (found.length > 0) return found.map((node) => [deviceName(stack, 'node', node['path']!), node]);
  if (group !== undefined) return [[group, { type: group }]];
  if (DIRECTORY.test(source)) value.fail(`the client cannot list the devices in ${source}. Name each of them`);
  return [[deviceName(stack, 'node', path), { type: BLOCK.test(source) ? 'unix-block' : 'unix-char', source, path }]];
}

export const hostDevices = (devices: YamlValue, stack: Stack): DevicesMap =>
  Object.fromEntries(devices.items().flatMap((value) => devicesOf(value, stack)));
