import { requireFewValues } from '@incus/base/bounded-json.js';
import { ARCHITECTURES } from '../values/architecture.js';
import type { Image } from './image.js';

/** A list of products, not parsed yet. */
export interface StreamList {
  readonly path: string;
  readonly text: string;
}

/** Each image repeats the texts of its product, so a short list could describe gigabytes. Products beyond these limits are left out. */
const TEXT_MAX = 4096;
const NAMES_MAX = 64;

/** A file of an image as its server's index has it. */
export interface StreamFile {
  /** Below the server's address. */
  readonly path: string;
  readonly sha256: string;
  readonly bytes: number;
}

/** An image as the index describes it, and where its files are. */
export interface StreamImage {
  readonly image: Image;
  readonly metadata: StreamFile;
  /** Undefined: everything is in one file. */
  readonly rootfs: StreamFile | undefined;
}

/** Formats of root file systems, the preferred ones first, and where the metadata has the hash of both files together. */
const ROOTS = [
  { type: 'squashfs', hashes: ['combined_squashfs_sha256'], isDisk: false },
  { type: 'root.tar.xz', hashes: ['combined_rootxz_sha256', 'combined_sha256'], isDisk: false },
  { type: 'disk-kvm.img', hashes: ['combined_disk-kvm-img_sha256'], isDisk: true },
  { type: 'uefi1.img', hashes: ['combined_uefi1-img_sha256'], isDisk: true },
  { type: 'disk1.img', hashes: ['combined_disk1-img_sha256'], isDisk: true },
] as const;

/** Index of a format among those of {@link ROOTS}; images of one file count as the best. */
export const preferenceOf = (type: string): number =>
  Math.max(
    0,
    ROOTS.findIndex((root) => root.type === type),
  );

/** Servers that have not moved on offer the same files under their older name only. */
const METADATA = ['incus.tar.xz', 'lxd.tar.xz'] as const;
const COMBINED = ['incus_combined.tar.gz', 'lxd_combined.tar.gz'] as const;

type Json = Readonly<Record<string, unknown>>;
const objectOf = (value: unknown): Json => (typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Json) : {});
const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');

/** @throws Error for a text that is no JSON object, or has too many values. */
export function parseObject(text: string, what: string, valuesMax?: number): Json {
  requireFewValues(text, valuesMax);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw new Error(`Failed decoding ${what}: not JSON`, { cause });
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new Error(`Failed decoding ${what}: not an object`);
  return value as Json;
}

/** Where the lists of images are. @throws Error for an index that leads elsewhere */
export function productPaths(index: Json): string[] {
  return Object.values(objectOf(index['index']))
    .map(objectOf)
    .filter((entry) => entry['datatype'] === 'image-downloads' && Array.isArray(entry['products']) && entry['products'].length > 0)
    .map((entry) => requireInside(textOf(entry['path']), 'index'));
}

/**
 * The images of one list of products. What is not for us or incomplete is left out.
 *
 * @throws Error for a list whose files are not where a server's files can be.
 */
export function imagesOf(products: Json): StreamImage[] {
  return Object.values(objectOf(products['products'])).flatMap((product) => imagesOfProduct(objectOf(product)));
}

function imagesOfProduct(product: Json): StreamImage[] {
  const arch = textOf(product['arch']);
  const architecture = ARCHITECTURES.find(({ name, aliases }) => name === arch || aliases.includes(arch))?.name;
  if (architecture === undefined || !isModest(product)) return [];
  return Object.entries(objectOf(product['versions'])).flatMap(([serial, version]) => {
    const createdAt = dateOf(serial.slice(0, 8));
    if (createdAt === undefined) return [];
    const described = { product, serial, architecture, createdAt, label: textOf(objectOf(version)['label']) };
    if (serial.length > TEXT_MAX || described.label.length > TEXT_MAX) return [];
    return imagesOfVersion(described, Object.values(objectOf(objectOf(version)['items'])).map(objectOf));
  });
}

function isModest(product: Json): boolean {
  const requirements = Object.entries(objectOf(product['requirements']));
  const texts = [
    ...['os', 'release', 'release_title', 'version', 'variant', 'aliases', 'support_eol'].map((key) => product[key]),
    ...requirements.flat(),
  ];
  if (requirements.length > NAMES_MAX || texts.some((text) => textOf(text).length > TEXT_MAX)) return false;
  return textOf(product['aliases']).split(',').length <= NAMES_MAX;
}

interface Described {
  readonly product: Json;
  /** Name of the version: a date, and more. */
  readonly serial: string;
  readonly architecture: string;
  readonly createdAt: string;
  readonly label: string;
}

function imagesOfVersion(described: Described, items: readonly Json[]): StreamImage[] {
  const first = (names: readonly string[]): Json | undefined =>
    names.map((name) => items.find((item) => item['ftype'] === name)).find((item) => item !== undefined);
  const found: StreamImage[] = [];
  const combined = first(COMBINED);
  if (combined !== undefined) found.push(...imageOf(described, combined, undefined));
  const metadata = first(METADATA);
  if (metadata === undefined) return found;
  for (const item of items) {
    const root = ROOTS.find(({ type }) => type === item['ftype']);
    if (root !== undefined) found.push(...imageOf(described, metadata, { item, root }));
  }
  return found;
}

function imageOf(
  { product, serial, architecture, createdAt, label }: Described,
  item: Json,
  part: { readonly item: Json; readonly root: (typeof ROOTS)[number] } | undefined,
): StreamImage[] {
  const metadata = fileOf(item);
  const rootfs = part === undefined ? undefined : fileOf(part.item);
  const hashes = part === undefined ? [textOf(item['sha256'])] : part.root.hashes.map((name) => textOf(item[name]));
  const fingerprint = hashes.find((hash) => hash !== '') ?? '';
  if (metadata === undefined || (part !== undefined && rootfs === undefined) || !isHash(fingerprint)) return [];
  const [os, title, arch] = ['os', 'release_title', 'arch'].map((key) => textOf(product[key])) as [string, string, string];
  const description = `${os} ${title} ${arch}${label === '' ? '' : ` (${label})`} (${serial})`;
  const requirements = Object.entries(objectOf(product['requirements'])).map(([key, value]) => [`requirements.${key}`, textOf(value)]);
  const properties: Record<string, string> = {
    os,
    release: textOf(product['release']),
    version: textOf(product['version']),
    architecture: arch,
    label,
    serial,
    description,
    ...(Object.fromEntries(requirements) as Record<string, string>),
    variant: textOf(product['variant']),
    type: part?.root.type ?? 'tar.gz',
  };
  const aliases = textOf(product['aliases']);
  const image: Image = {
    auto_update: false,
    properties: Object.fromEntries(Object.entries(properties).filter(([, value]) => value !== '')),
    public: true,
    // The contract's "never" for images of such servers.
    expires_at: dateOf(textOf(product['support_eol']).replaceAll('-', '')) ?? '1970-01-01T00:00:00Z',
    profiles: null,
    aliases: aliases === '' ? [] : aliases.split(',').map((name) => ({ name: name.trim(), description: '' })),
    architecture,
    cached: false,
    filename: metadata.path.slice(metadata.path.lastIndexOf('/') + 1),
    fingerprint,
    size: metadata.bytes + (rootfs?.bytes ?? 0),
    type: part?.root.isDisk === true ? 'virtual-machine' : 'container',
    created_at: createdAt,
    last_used_at: '0001-01-01T00:00:00Z',
    uploaded_at: createdAt,
    project: '',
  };
  return [{ image, metadata, rootfs }];
}

/** Undefined for a file that could not be checked. @throws Error for one that is none of the server's */
function fileOf(item: Json): StreamFile | undefined {
  const { size } = item;
  const sha256 = textOf(item['sha256']);
  const path = textOf(item['path']);
  if (path === '' || !isHash(sha256) || typeof size !== 'number' || !Number.isSafeInteger(size) || size < 0) return undefined;
  return { path: requireInside(path, 'products'), sha256, bytes: size };
}

const isHash = (text: string): boolean => /^[0-9a-f]{64}$/.test(text);

/** Only files below the server's own address: no other place, nothing that a name of a file here could be made of. */
function requireInside(path: string, where: string): string {
  // eslint-disable-next-line no-control-regex
  const isPlain = path !== '' && path.length <= TEXT_MAX && !/[\u0000-\u001f\u007f\\?#%]/.test(path) && !path.startsWith('/');
  if (!isPlain || path.split('/').some((part) => part === '..' || part === '.' || part === ''))
    throw new Error(`Invalid path ${JSON.stringify(path.slice(0, 100))} in the ${where} of the image server`);
  return path;
}

/** `YYYYMMDD` as a time; undefined for what is no day. */
function dateOf(digits: string): string | undefined {
  const [, year, month, day] = /^(\d{4})(\d{2})(\d{2})$/.exec(digits) ?? [];
  const time = new Date(`${year}-${month}-${day}T00:00:00Z`);
  if (Number.isNaN(time.getTime()) || time.getUTCDate() !== Number(day)) return undefined;
  return time.toISOString().replace('.000Z', 'Z');
}
