import { z } from 'zod';
import { invalid, messageOf } from '@incus/base/fault.js';
import { parseYaml } from '@incus/base/yaml-document.js';
import { textsOf } from '@incus/base/yaml-node.js';
import { formatYaml } from '@incus/base/yaml-text.js';
import type { VolumeType } from '../contract/specs.js';
import { streamName } from '../contract/backups.js';

/** One subvolume among the streams of a volume, in Incus' form: `optimized_header.yaml`. */
export interface StreamedSubvolume {
  /** In its volume: `/` the volume itself, else `/rootfs/…`. */
  readonly path: string;
  /** Empty: of the volume itself. */
  readonly snapshot: string;
  readonly readonly: boolean;
  readonly uuid: string;
}

/** Subvolumes of one backup, at most: each is a file and a program. */
const SUBVOLUMES_MAX = 10_000;

const truth = z.enum(['true', 'false']).transform((word) => word === 'true');
const HEADER = z.object({
  subvolumes: z.array(z.object({ path: z.string(), snapshot: z.string(), readonly: truth, uuid: z.string() })).max(SUBVOLUMES_MAX),
});

export const headerYaml = (subvolumes: readonly StreamedSubvolume[]): string => formatYaml({ subvolumes });

/** @throws Fault `invalid` for anything that could lead out of the volume, too */
export function parseHeader(text: string): StreamedSubvolume[] {
  let read: unknown;
  try {
    read = textsOf(parseYaml(text));
  } catch (error) {
    throw invalid(`Error parsing optimized backup header file: ${messageOf(error)}`);
  }
  const result = HEADER.safeParse(read);
  if (!result.success) throw invalid(`Error parsing optimized backup header file: ${result.error.issues[0]?.message ?? ''}`);
  for (const { path } of result.data.subvolumes) {
    const parts = path.split('/').slice(1);
    const isInside = path === '/' || parts.every((part) => part !== '' && part !== '.' && part !== '..' && !part.includes('\0'));
    if (!path.startsWith('/') || !isInside) throw invalid('Error parsing optimized backup header file: unsafe path');
  }
  return result.data.subvolumes;
}

/** Name of a subvolume's file below `backup/`. */
export function streamFileName(type: VolumeType, { snapshot, path }: Pick<StreamedSubvolume, 'snapshot' | 'path'>): string {
  const start = streamName(type, snapshot);
  return path === '/' ? `${start}.bin` : `${start}_${encoded(path.slice(1))}.bin`;
}

/** A path as a file name, as Incus writes it. */
const encoded = (path: string): string => path.replaceAll('-', '--').replaceAll('/', '-');
