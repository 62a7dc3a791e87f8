import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

const STATUS = {
  AccessDenied: 403,
  AuthorizationHeaderMalformed: 400,
  BadDigest: 400,
  BucketAlreadyOwnedByYou: 409,
  EntityTooLarge: 400,
  IncompleteBody: 400,
  InsufficientStorage: 507,
  InternalError: 500,
  InvalidAccessKeyId: 403,
  InvalidArgument: 400,
  InvalidChunkSizeError: 403,
  InvalidPart: 400,
  InvalidPartOrder: 400,
  InvalidRange: 416,
  InvalidRequest: 400,
  InvalidURI: 400,
  KeyTooLongError: 400,
  MalformedXML: 400,
  MetadataTooLarge: 400,
  MethodNotAllowed: 405,
  MissingContentLength: 411,
  NoSuchKey: 404,
  NoSuchUpload: 404,
  NotImplemented: 501,
  PreconditionFailed: 412,
  QuotaExceeded: 403,
  RequestTimeTooSkewed: 403,
  ServiceUnavailable: 503,
  SignatureDoesNotMatch: 403,
  SlowDown: 503,
  XAmzContentSHA256Mismatch: 400,
} as const;

/** An error with one of S3's codes. It is a Fault, because imports and exports report it through the Incus API. */
export class S3Error extends Fault {
  readonly status: number;

  constructor(
    readonly code: keyof typeof STATUS,
    message: string,
  ) {
    super(STATUS[code] === 503 ? 'unavailable' : 'invalid', message);
    this.status = STATUS[code];
  }
}

/** The file of an object no longer has what was written. */
export class DamagedObject extends S3Error {
  constructor(key: string, how: string) {
    super('InternalError', `The object ${quote(key)} is damaged: ${how}. Upload it again, or delete it`);
  }
}

export const notInS3 = (feature: string): S3Error => new S3Error('NotImplemented', `Not implemented: ${feature.slice(0, 200)}`);
