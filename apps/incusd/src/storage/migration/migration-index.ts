import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';

const config = z.record(z.string(), z.string()).nullish();
const described = z.object({ description: z.string().optional(), config, content_type: z.string().optional() });

/** The parts of a migration's index that we use: the volume and its snapshots. */
const IndexSchema = z.object({
  config: z
    .object({
      Volume: described.nullish(),
      VolumeSnapshots: z.array(described.extend({ name: z.string() }).nullable()).nullish(),
    })
    .nullish(),
});

export interface DescribedVolume {
  readonly description: string;
  readonly config: ConfigMap;
  /** Undefined where none is said. */
  readonly contentType?: string | undefined;
}

export interface MigrationIndex {
  readonly volume: DescribedVolume;
  readonly snapshots: ReadonlyMap<string, DescribedVolume>;
}

export const EMPTY_INDEX: MigrationIndex = { volume: { description: '', config: {} }, snapshots: new Map() };

/** @throws Fault `invalid` */
export function parseIndex(document: unknown): MigrationIndex {
  const read = IndexSchema.safeParse(document);
  if (!read.success) throw invalid(`The index of the migration is malformed: ${read.error.issues[0]?.message ?? ''}`);
  const { Volume, VolumeSnapshots } = read.data.config ?? {};
  const of = (one: z.infer<typeof described> | null | undefined): DescribedVolume => ({
    description: one?.description ?? '',
    config: one?.config ?? {},
    contentType: one?.content_type,
  });
  const snapshots = (VolumeSnapshots ?? []).flatMap((one) => (one === null ? [] : [[one.name, of(one)] as const]));
  return { volume: of(Volume), snapshots: new Map(snapshots) };
}
