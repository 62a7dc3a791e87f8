import type { ImageUpdate } from '@incus/api/images/image-updates.js';
import type { InstanceFull } from '@incus/api/instances/instance.js';
import { StatusCode } from '@incus/api/values/envelope.js';
import { CodedError } from '../../coded-error.js';
import type { Column } from '../../output/columns.js';
import { localDateOrEmpty } from '../../output/dates.js';
import { byBytes } from '../../output/go-text.js';
import { binarySize, parseSize } from '../../output/sizes.js';
import { isInstanceConfigKey } from '../../input/config-keys.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { endBrief } from './ends-text.js';
import { lifetimeText } from './lifetime-text.js';

export type ListedInstance = InstanceFull & { readonly remote?: string; readonly x_image_update?: ImageUpdate | undefined };

export interface InstanceColumn extends Column<ListedInstance> {
  /** Needs more than the plain instance: its state, or its snapshots. */
  readonly needs?: 'state' | 'snapshots';
  readonly asksImageServers?: true;
}

export const DEFAULT_COLUMNS = 'ns46tSL';
const ALL_PROJECTS_COLUMNS = 'ens46tSL';

/** Neither stopped nor in error. */
const isActive = (instance: InstanceFull): boolean =>
  instance.status_code !== StatusCode.Stopped && instance.status_code !== StatusCode.Error;

function addresses(instance: InstanceFull, family: string): string {
  if (!isActive(instance)) return '';
  const shown = Object.entries(instance.state?.network ?? {}).flatMap(([name, network]) =>
    network.type === 'loopback'
      ? []
      : (network.addresses ?? [])
          .filter((address) => address.family === family && address.scope !== 'link' && address.scope !== 'local')
          .map((address) => `${address.address} (${name})`),
  );
  return shown.sort((a, b) => byBytes(b, a)).join('\n');
}

function memoryShare(instance: InstanceFull): string {
  const usage = instance.state?.memory.usage ?? 0;
  const limit = instance.expanded_config?.['limits.memory'] ?? '';
  const bytes = limit.includes('%') ? undefined : parseSize(limit);
  return isActive(instance) && usage > 0 && bytes ? `${((usage / bytes) * 100).toFixed(1)}%` : '';
}

function typeText(instance: InstanceFull): string {
  const type = `${(instance.type || 'container').toUpperCase()}${isApplication(instance.config) ? ' (APP)' : ''}`;
  return instance.ephemeral ? `${type} (EPHEMERAL)` : type;
}

function rootDisk(instance: InstanceFull): [name: string, device: Record<string, string>] | undefined {
  return Object.entries(instance.expanded_devices ?? {}).find(
    ([, device]) => device['type'] === 'disk' && device['path'] === '/' && !device['source'],
  );
}

function diskUsage(instance: InstanceFull, size: (bytes: number) => string): string {
  const usage = instance.state?.disk?.[rootDisk(instance)?.[0] ?? '']?.usage ?? 0;
  return usage > 0 ? size(usage) : '';
}

const positive = (instance: InstanceFull, value: number | undefined, show: (value: number) => string): string =>
  isActive(instance) && value !== undefined && value > 0 ? show(value) : '';
const whenActive = (instance: InstanceFull, value: number | undefined): string =>
  isActive(instance) && instance.state ? String(value ?? 0) : '';

const COLUMNS: Readonly<Record<string, InstanceColumn>> = {
  4: { name: 'IPV4', needs: 'state', show: (it) => addresses(it, 'inet') },
  6: { name: 'IPV6', needs: 'state', show: (it) => addresses(it, 'inet6') },
  a: { name: 'ARCHITECTURE', show: (it) => it.architecture },
  b: {
    name: 'STORAGE POOL',
    show: (it) =>
      Object.values(it.expanded_devices ?? {}).find((device) => device['type'] === 'disk' && device['path'] === '/')?.['pool'] ?? '',
  },
  c: { name: 'CREATED AT', show: (it) => localDateOrEmpty(it.created_at) },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  e: { name: 'PROJECT', show: (it) => it.project },
  E: { name: 'EXPIRES', show: (it) => lifetimeText(it.expanded_config ?? it.config) },
  f: { name: 'BASE IMAGE', show: (it) => (it.config['volatile.base_image'] ?? '').slice(0, 12) },
  F: { name: 'BASE IMAGE', show: (it) => it.config['volatile.base_image'] ?? '' },
  h: { name: 'HEALTH', needs: 'state', show: (it) => it.state?.x_health?.status.toUpperCase() ?? '' },
  I: { name: 'IMAGE UPDATE', asksImageServers: true, show: ({ x_image_update: it }) => (it?.source ? it.status.toUpperCase() : '') },
  l: { name: 'LAST USED AT', show: (it) => localDateOrEmpty(it.last_used_at) },
  M: { name: 'MEMORY USAGE%', needs: 'state', show: memoryShare },
  n: { name: 'NAME', show: (it) => it.name },
  N: { name: 'PROCESSES', needs: 'state', show: (it) => whenActive(it, it.state?.processes) },
  p: { name: 'PID', needs: 'state', show: (it) => whenActive(it, it.state?.pid) },
  P: { name: 'PROFILES', show: (it) => (it.profiles ?? []).join('\n') },
  R: { name: 'REMOTE', show: (it) => it.remote ?? '' },
  S: { name: 'SNAPSHOTS', needs: 'snapshots', show: (it) => String(it.x_snapshot_count ?? it.snapshots?.length ?? 0) },
  s: { name: 'STATE', show: (it) => it.status.toUpperCase() },
  t: { name: 'TYPE', show: typeText },
  u: { name: 'CPU USAGE', needs: 'state', show: (it) => positive(it, it.state?.cpu.usage, (value) => `${Math.floor(value / 1e9)}s`) },
  U: { name: 'STARTED AT', needs: 'state', show: (it) => localDateOrEmpty(it.state?.started_at) },
  w: { name: 'LAST STOP', needs: 'state', show: (it) => endBrief(it.state?.x_last_end) },
};
const LOCATION: InstanceColumn = { name: 'LOCATION', show: (it) => it.location };

const sizeColumns = (size: (bytes: number) => string): Readonly<Record<string, InstanceColumn>> => ({
  D: { name: 'DISK USAGE', needs: 'state', show: (it) => diskUsage(it, size) },
  m: { name: 'MEMORY USAGE', needs: 'state', show: (it) => positive(it, it.state?.memory.usage, size) },
});

export interface ColumnFlags {
  /** With the modifier `raw`, sizes are in bytes. */
  readonly format?: string;
  readonly columns: string;
  readonly fast: boolean;
  readonly 'all-projects': boolean;
  readonly 'all-remotes'?: boolean;
}

/** Which letters to show, with the location left out where there is no cluster. */
function letters(flags: ColumnFlags, clustered: boolean): string {
  const isDefault = flags.columns === DEFAULT_COLUMNS;
  if (flags.fast && !isDefault && flags.columns !== ALL_PROJECTS_COLUMNS) throw new Error("Can't specify --fast with --columns");
  const wide = flags['all-projects'] && isDefault ? ALL_PROJECTS_COLUMNS : flags.columns;
  if (flags.fast) return wide === ALL_PROJECTS_COLUMNS ? 'ensacPt' : 'nsacPt';
  if (clustered) return wide;
  if (wide !== DEFAULT_COLUMNS && wide !== ALL_PROJECTS_COLUMNS && wide.includes('L'))
    throw new Error("Can't specify column L when not clustered");
  return wide.replaceAll('L', '');
}

export function instanceColumns(flags: ColumnFlags, clustered: boolean): InstanceColumn[] {
  const text = (flags['all-remotes'] && flags.columns === DEFAULT_COLUMNS ? 'R' : '') + letters(flags, clustered);
  const sizes = sizeColumns(flags.format?.split(',').includes('raw') === true ? String : binarySize);
  const known: typeof COLUMNS = { ...COLUMNS, ...sizes, ...(clustered ? { L: LOCATION } : {}) };
  return text.split(',').flatMap((entry) => {
    if (entry === '') throw new Error(`Empty column entry (redundant, leading or trailing command) in '${text}'`);
    if (entry.includes('.')) return [customColumn(entry)];
    return Array.from(entry).map((letter) => {
      const column = known[letter];
      if (column === undefined) throw new CodedError('unknown-column', `Unknown column shorthand char '${letter}' in '${entry}'`);
      return column;
    });
  });
}

/** `[config:|devices:]key[:name][:maxWidth]` */
function customColumn(entry: string): InstanceColumn {
  const fields = entry.split(':');
  const source = fields.length > 1 && (fields[0] === 'config' || fields[0] === 'devices') ? fields.shift()! : 'config';
  if (fields.length > 3) throw new Error(`Invalid config key column format (too many fields): '${entry}'`);
  const [key, name, width] = fields as [string, string | undefined, string | undefined];
  if (source === 'config' && !isInstanceConfigKey(key)) throw new Error(`Invalid config key '${key}' in '${entry}'`);
  if (name === '' && width === undefined)
    throw new Error(`Invalid name in '${entry}', empty string is only allowed when defining maxWidth`);
  const title = name ?? key;
  const max = width === undefined ? -1 : maxWidth(width, title, entry);
  const value = source === 'config' ? (it: InstanceFull) => it.config[key] ?? it.expanded_config?.[key] ?? '' : deviceValue(key);
  return { name: title, show: (it) => (max > 0 ? cut(value(it), max) : value(it)) };
}

function deviceValue(key: string): (instance: InstanceFull) => string {
  const at = key.indexOf('.');
  const [device, option] = [key.slice(0, at), key.slice(at + 1)];
  return (it) => it.devices[device]?.[option] ?? it.expanded_devices?.[device]?.[option] ?? '';
}

function maxWidth(text: string, title: string, entry: string): number {
  if (!/^[-+]?\d+$/.test(text)) throw new Error(`Invalid max width (must be an integer) '${text}' in '${entry}'`);
  const width = Number(text);
  if (width < -1) throw new Error(`Invalid max width (must -1, 0 or a positive integer) '${text}' in '${entry}'`);
  return width === 0 ? title.length : width;
}

/** Widths count bytes, as in stock. */
const cut = (text: string, bytes: number): string =>
  Buffer.byteLength(text) > bytes ? Buffer.from(text).subarray(0, bytes).toString() : text;
