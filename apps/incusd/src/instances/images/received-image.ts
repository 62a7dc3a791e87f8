import { invalid } from '@incus/base/fault.js';
import { architectureId } from '@incus/api/values/architecture.js';
import { convertForeign, type ForeignOptions } from '@incus/drivers/image/foreign/foreign-image.js';
import { type ImageContent, readImageMetadata } from '@incus/drivers/image/packing/image-metadata.js';
import type { ReceivedImage } from '@incus/drivers/image/packing/image-upload.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { stepProgress } from '../../core/operations/step-progress.js';
import type { IncomingImage } from './image-intake.js';
import { timeOfSeconds } from './image-render.js';

export type DescribedImage = Pick<
  IncomingImage,
  'fingerprint' | 'sizeBytes' | 'files' | 'architecture' | 'type' | 'createdAt' | 'expiresAt' | 'properties'
>;

/** Describes an image by its own metadata. @throws Fault `invalid` */
export async function describeImage(image: ReceivedImage, signal: AbortSignal): Promise<DescribedImage> {
  const { metadata, content } = await readImageMetadata(image.metadataPath, signal);
  const type = typeOf(image, content);
  if (type === 'unknown') throw invalid('Invalid instance type');
  return {
    fingerprint: image.fingerprint,
    sizeBytes: image.sizeBytes,
    files: image,
    architecture: architectureId(metadata.architecture),
    type,
    createdAt: timeOfSeconds(metadata.creation_date),
    expiresAt: metadata.expiry_date > 0 ? timeOfSeconds(metadata.expiry_date) : undefined,
    properties: metadata.properties,
  };
}

/** As {@link describeImage}. A foreign disk becomes a VM image first, with a new fingerprint; the operation gets `notes` for the user. */
export async function describeImageOrDisk(
  received: ReceivedImage,
  options: Pick<ForeignOptions, 'filename' | 'architecture' | 'room'>,
  operation: Operation | undefined,
  signal: AbortSignal,
): Promise<DescribedImage> {
  const show = stepProgress(operation, 'download_progress');
  const onProgress = (step: string, share: number): void => {
    operation?.allowCancel(true);
    show(step, share);
  };
  const converted = await convertForeign(received, { ...options, onProgress, signal }).finally(() => operation?.allowCancel(false));
  const image = await describeImage(converted?.image ?? received, signal);
  if (converted === undefined || received.kind === 'split') return image;
  operation?.updateMetadata({ notes: converted.notes });
  return {
    ...image,
    createdAt: clock.timestamp(),
    properties: { ...(options.filename === '' ? {} : { description: options.filename }), ...image.properties },
  };
}

/** A split image says by the name of its second part what it is, a unified one by what is in it. */
function typeOf(image: ReceivedImage, content: ImageContent): ImageContent {
  if (image.rootfsPart === undefined) return content;
  return image.rootfsPart === 'rootfs' ? 'container' : 'virtual-machine';
}
