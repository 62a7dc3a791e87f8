/** The images in the backup of a stack. Each is a snapshot of its own, which is not listed, and stays as long as a backup of its set. */
import { z } from 'zod';
import { findImage } from '@incus/db/repositories/images/images.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.types.js';
import type { Restic } from '@incus/drivers/restic/restic.js';
import { listSnapshots } from '@incus/drivers/restic/restic-snapshots.js';
import { IMAGE_TAG, type ImageSnapshot, imageSnapshotOf } from './backup-labels.js';

/** The only file in the snapshot of an image: the body of its export. */
export const IMAGE_FILE = 'image';

/** Without the origin of the image, which may have the login of a registry. */
export const StackImageSchema = z.object({
  fingerprint: z.string().min(1),
  services: z.array(z.string()),
  properties: z.record(z.string(), z.string()),
  aliases: z.array(z.string()),
});

export type StackImage = z.infer<typeof StackImageSchema>;

export const imageTitle = ({ fingerprint, services }: StackImage): string => `image ${fingerprint.slice(0, 12)} of ${services.join(', ')}`;

/** Also those that the project no longer has. */
export function imagesOfServices(view: View, project: string, services: readonly InstanceRecord[]): StackImage[] {
  const imageOf = ({ config }: InstanceRecord): string => config['volatile.base_image'] ?? '';
  return [...new Set(services.map(imageOf).filter(Boolean))].map((fingerprint) => {
    const image = findImage(view, project, fingerprint);
    return {
      fingerprint,
      services: services.filter((one) => imageOf(one) === fingerprint).map(({ name }) => name),
      properties: image?.properties ?? {},
      aliases: image?.aliases.map(({ name }) => name) ?? [],
    };
  });
}

export const listImageSnapshots = async (restic: Restic, signal: AbortSignal): Promise<ImageSnapshot[]> =>
  (await listSnapshots(restic, [IMAGE_TAG], signal)).map(imageSnapshotOf);
