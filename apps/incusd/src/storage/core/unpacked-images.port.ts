import { port } from '../../core/port.js';

/** Copies of images that storage pools keep unpacked. Implemented by the storage feature. */
export interface UnpackedImages {
  /** Drops the copies of an image in every pool of this member. Safe to repeat, and when there are none. */
  remove(fingerprint: string): Promise<void>;
}
export const UnpackedImages = port('UnpackedImages');
