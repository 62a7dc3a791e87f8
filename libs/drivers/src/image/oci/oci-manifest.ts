import { createHash } from 'node:crypto';
import { architectureByName, supportedArchitectures } from '@incus/api/values/architecture.js';
import { requireFewValues } from '@incus/base/bounded-json.js';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { listOf, numberOf, objectOf, textOf } from '../packing/runtime-config.js';

/** An image of a tag, for one platform. */
export interface PlatformImage {
  /** Of its manifest. */
  readonly digest: string;
  /** The kernel's name; empty for a tag with a single image, whose configuration has it. */
  readonly architecture: string;
}

export interface Layer {
  readonly digest: string;
  readonly bytes: number;
}

/** What the configuration of an image says, and umoci drops or changes. */
export interface ImageFacts {
  readonly architecture: string;
  /** Seconds since 1970, at least 1: Incus takes 0 for a missing date. */
  readonly created: number;
  readonly volumes: readonly string[];
  readonly entrypoint: readonly string[];
  /** As `NAME=VALUE`. */
  readonly environment: readonly string[];
  /** Docker's `Healthcheck`, unread. */
  readonly healthCheck: unknown;
}

type Fields = Readonly<Record<string, unknown>>;

export const digestOf = (document: string): string => `sha256:${createHash('sha256').update(document).digest('hex')}`;

/** The Linux images that a manifest or an index stands for. @throws Fault `invalid` */
export function imagesIn(manifest: string): PlatformImage[] {
  const { manifests } = parsed(manifest);
  if (manifests === undefined) return [{ digest: digestOf(manifest), architecture: '' }];
  return listOf(manifests, 'manifests', objectOf).flatMap((entry) => {
    const architecture = architectureOf(objectOf(entry['platform'], 'a platform'));
    return architecture === undefined ? [] : [{ digest: checkedDigest(entry['digest']), architecture }];
  });
}

/** The image of the host's own architecture, or else of one that it also runs. @throws Fault `not-found` */
export function imageFor<T extends Pick<PlatformImage, 'architecture'>>(host: string, images: readonly T[]): T {
  const [native, ...others] = supportedArchitectures(host);
  const [found] = [native, ...others.reverse(), ''].flatMap((name) => images.filter(({ architecture }) => architecture === name));
  if (found !== undefined) return found;
  const offered = [...new Set(images.map(({ architecture }) => architecture))].join(', ');
  throw new Fault('not-found', `The image has no version for Linux on ${host}${offered === '' ? '' : `, only for ${offered}`}`);
}

/** The layers of a manifest, and the size of all that it names. @throws Fault `invalid` */
export function contentOf(manifest: string): { readonly layers: readonly Layer[]; readonly bytes: number } {
  const { layers, config } = parsed(manifest);
  if (config === undefined) throw invalid('The manifest has an unsupported format. Push the image again with a current tool');
  const all = listOf(layers, 'layers', blobOf);
  return { layers: all, bytes: all.reduce((sum, { bytes }) => sum + bytes, blobOf(config, 'config').bytes) };
}

/** @throws Fault `invalid` */
export function factsOf(configuration: string): ImageFacts {
  const image = parsed(configuration);
  const architecture = architectureOf(image);
  if (architecture === undefined) throw invalid('The image is not for Linux on a known architecture');
  const config = objectOf(image['config'], 'config');
  const created = Math.max(1, Math.floor(Date.parse(textOf(image['created'], 'created')) / 1000) || 1);
  const entrypoint = listOf(config['Entrypoint'], 'Entrypoint', textOf);
  return {
    architecture,
    created,
    entrypoint,
    environment: listOf(config['Env'], 'Env', textOf),
    volumes: Object.keys(objectOf(config['Volumes'], 'Volumes')),
    healthCheck: config['Healthcheck'],
  };
}

function blobOf(value: unknown, what: string): Layer {
  const blob = objectOf(value, what);
  // skopeo would fetch them from anywhere, whichever servers the project may use.
  if (listOf(blob['urls'], 'urls', textOf).length > 0) throw invalid('The image has a layer outside its registry, which is not supported');
  return { digest: checkedDigest(blob['digest']), bytes: numberOf(blob['size'], `the size of ${what}`, Number.MAX_SAFE_INTEGER) };
}

function checkedDigest(digest: unknown): string {
  if (typeof digest !== 'string' || !/^sha256:[0-9a-f]{64}$/.test(digest)) throw invalid('The manifest has a digest that is not SHA-256');
  return digest;
}

/** Undefined for a different operating system, and for what is no image, such as an attestation. */
function architectureOf({ os, architecture, variant }: Fields): string | undefined {
  if (os !== 'linux' || typeof architecture !== 'string') return undefined;
  if (architecture === 'arm') return variant === 'v5' || variant === 'v6' ? 'armv6l' : 'armv7l';
  // Later levels of x86-64 need CPU features that this host may lack.
  if (architecture === 'amd64' && variant !== undefined && variant !== 'v1') return undefined;
  try {
    return architectureByName(architecture).name;
  } catch {
    return undefined;
  }
}

function parsed(json: string): Fields {
  try {
    requireFewValues(json);
    return objectOf(JSON.parse(json), 'it');
  } catch (error) {
    throw invalid(`The registry returned an invalid document: ${messageOf(error)}`);
  }
}
