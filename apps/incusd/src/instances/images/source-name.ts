import { invalid } from '@incus/base/fault.js';
import type { ImagesPostSource } from '@incus/api/images/image.js';

/** The fingerprint of the image to copy or download, or else its alias. @throws Fault `invalid` when both are empty */
export function sourceName({ fingerprint, alias }: ImagesPostSource): string {
  if (fingerprint === '' && alias === '') throw invalid('must specify one of alias or fingerprint for init from image');
  return fingerprint === '' ? alias : fingerprint;
}
