import { ApiError } from '@incus/client/api-error.js';
import { StatusFault } from '@incus/client/web/download.js';
import type { RemoteImageInfo } from '@incus/api/images/image.schema.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ReceivedImage } from '@incus/drivers/image/packing/image-upload.js';
import type { DiskRoom } from '@incus/drivers/image/archive/disk-room.js';

/** Where images come from, as requests and the database name it. */
export interface RemotePlace {
  /** A server's URL, or for protocol `direct` the image's. */
  readonly server: string;
  readonly protocol: string;
  /** PEM of a certificate that the server is known by; empty: authorities decide. */
  readonly certificate: string;
  /** Lets us have an image that is not public. Empty: none. */
  readonly secret: string;
  /** The server's project. Empty: its default. */
  readonly project: string;
}

export interface ReceiveOptions {
  /** Gets the image's files, in a directory of their own. */
  readonly stagingFolder: string;
  readonly onProgress: OnProgress;
  readonly signal: AbortSignal;
  readonly room: DiskRoom;
}

/** @param part What comes now: `metadata` or `rootfs`; empty for all of it. @param total Undefined: the server does not say. */
export type OnProgress = (part: string, bytes: number, total: number | undefined) => void;

/** A server that has images. */
export interface RemoteServer {
  /**
   * By alias or the beginning of a fingerprint.
   * @param type Empty: any @param architecture Chooses among the images of an alias, instead of this host's.
   * @throws Fault `not-found`, `unavailable`
   */
  find(name: string, type: string, signal: AbortSignal, architecture?: string): Promise<RemoteImageInfo>;
  /** Architectures an alias has images for; undefined when nobody can tell beforehand. @throws Fault as {@link find} */
  architectures(name: string, type: string, signal: AbortSignal): Promise<readonly string[] | undefined>;
  /** The files, which need not be what the fingerprint says. @throws Fault when they do not come completely */
  receive(fingerprint: string, options: ReceiveOptions): Promise<ReceivedImage>;
}

/** Whatever another server or the way to it led to, as our clients shall read it. */
export function remoteFault(attempted: string, error: unknown): Fault {
  const { code } = (error ?? {}) as { readonly code?: unknown };
  // Our own disk, for example.
  if (error instanceof Fault || code === 'ENOSPC' || code === 'EDQUOT')
    return new Fault(error instanceof Fault ? error.kind : 'internal', `${attempted}: ${messageOf(error)}`, {}, { cause: error });
  const isMissing = (error instanceof ApiError || error instanceof StatusFault) && error.status === 404;
  return new Fault(isMissing ? 'not-found' : 'unavailable', `${attempted}: ${messageOf(error)}`, {}, { cause: error });
}

/** What another server says is as good as anything a stranger says. @throws Fault `invalid` for an image that cannot be one */
export function checkedInfo(info: RemoteImageInfo): RemoteImageInfo {
  if (!/^[0-9a-f]{64}$/.test(info.fingerprint)) throw new Fault('invalid', 'The image server returned an invalid fingerprint');
  if (info.type !== '' && info.type !== 'container' && info.type !== 'virtual-machine')
    throw new Fault('invalid', 'The image server returned an unknown image type');
  // eslint-disable-next-line no-control-regex
  if (/[\u0000-\u001f/]/.test(info.filename)) throw new Fault('invalid', 'The image server returned an invalid file name');
  return info;
}
