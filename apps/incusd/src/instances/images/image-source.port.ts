import type { InstanceSource } from '@incus/api/instances/instance.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { port } from '../../core/port.js';

/** An image an instance is made from: what to unpack and what the instance inherits. */
export interface SourceImage {
  readonly fingerprint: string;
  readonly type: 'container' | 'virtual-machine';
  /** Kernel name, such as x86_64. */
  readonly architecture: string;
  readonly properties: Readonly<Record<string, string>>;
  /** Profiles an instance gets when it names none; undefined: the default ones. */
  readonly profiles: readonly string[] | undefined;
  /** Undefined: not on this member so far. */
  readonly files: ImageFiles | undefined;
}

/** Whether the image has to be had from somewhere else. */
export const isRemote = (source: InstanceSource): boolean => source.type === 'image' && (source.server ?? '') !== '';

/** What instances need of the images. Implemented by the images feature. */
export interface ImageSource {
  /** Finds an image of this server by alias, fingerprint or properties. @throws Fault `not-found` */
  find(caller: Caller, source: InstanceSource): Promise<SourceImage>;
  /**
   * The image of another server (`source.server`), downloaded if it is not here yet.
   * @param type container or virtual-machine; empty: any.
   * @param options With `isNewest`, a cached image does not do if the server has a different one now. @throws Fault
   */
  obtain(
    caller: Caller,
    source: InstanceSource,
    type: string,
    operation: Operation,
    signal: AbortSignal,
    options?: { readonly isNewest?: boolean },
  ): Promise<SourceImage>;
  /** What {@link obtain} would take without asking the other server. */
  cached(caller: Caller, source: InstanceSource, type: string): Promise<SourceImage | undefined>;
  /**
   * The architectures for which a different server has an image. Undefined: unknown before the download.
   * @param options With `mustExist`, a registry that refuses or does not answer is an error, unless the image is cached. @throws Fault
   */
  architectures(
    caller: Caller,
    source: InstanceSource,
    type: string,
    options?: { readonly mustExist?: boolean },
  ): Promise<readonly string[] | undefined>;
  /** Notes the use of an image, for expiry. */
  used(project: string, fingerprint: string): Promise<void>;
  /** Makes the files of the image present on this member, reporting progress on the operation. */
  ensureLocal(image: SourceImage, operation?: Operation): Promise<ImageFiles>;
}
export const ImageSource = port('ImageSource');
