import { notInS3, S3Error } from '../protocol/s3-error.js';
import type { S3Request } from '../protocol/s3-request.js';
import { type Exchange, ownerOf, sendResult } from './exchange.js';
import { listBucket, listUploads } from './list-operations.js';
import { deleteObject, deleteObjects, getObject, OVERRIDES, putObject, withObject } from './object-operations.js';
import { abortUpload, beginUpload, completeUpload, listParts, putPart } from './upload-operations.js';

export interface S3Operation {
  readonly run: (exchange: Exchange) => Promise<void> | void;
  /** Whether a read-only key may use it. */
  readonly reads?: true;
  /** The query parameters that it knows, beside the one that selects it. */
  readonly parameters?: readonly string[];
}

const GRANTEE = 'Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"';

/** Everything is private. */
function sendAcl({ request, response }: Exchange): void {
  const Owner = ownerOf(request.bucket);
  sendResult(response, 'AccessControlPolicy', { Owner, AccessControlList: { Grant: { [GRANTEE]: Owner, Permission: 'FULL_CONTROL' } } });
}

const sendTags = ({ response }: Exchange): void => sendResult(response, 'Tagging', { TagSet: '' });

const ofObject = (send: (exchange: Exchange) => void): S3Operation => ({
  run: (exchange) => withObject(exchange, exchange.request.key, () => send(exchange)),
  reads: true,
});

const refused = (error: ConstructorParameters<typeof S3Error>): S3Operation => ({ run: () => Promise.reject(new S3Error(...error)) });

const LISTING = ['prefix', 'delimiter', 'encoding-type'];
const READ: S3Operation = { run: getObject, reads: true, parameters: OVERRIDES };

/** By method, target, and the parameter that selects the operation. */
const OPERATIONS = new Map<string, S3Operation>([
  ['HEAD bucket', { run: ({ response }) => void response.writeHead(200).end(), reads: true }],
  [
    'GET bucket',
    {
      run: listBucket,
      reads: true,
      parameters: [...LISTING, 'list-type', 'max-keys', 'marker', 'start-after', 'continuation-token', 'fetch-owner'],
    },
  ],
  ['GET bucket acl', { run: sendAcl, reads: true }],
  ['GET bucket location', { run: ({ response }) => sendResult(response, 'LocationConstraint', ''), reads: true }],
  ['GET bucket versioning', { run: ({ response }) => sendResult(response, 'VersioningConfiguration', ''), reads: true }],
  ['GET bucket uploads', { run: listUploads, parameters: [...LISTING, 'max-uploads', 'key-marker', 'upload-id-marker'] }],
  ['POST bucket delete', { run: deleteObjects }],
  // rclone creates the bucket before an upload, and accepts this answer.
  ['PUT bucket', refused(['BucketAlreadyOwnedByYou', 'The bucket exists already'])],
  ['DELETE bucket', refused(['AccessDenied', 'Delete the bucket with "incus storage bucket delete"'])],
  ['HEAD object', READ],
  ['GET object', READ],
  ['GET object acl', ofObject(sendAcl)],
  ['GET object tagging', ofObject(sendTags)],
  ['PUT object', { run: putObject }],
  ['DELETE object', { run: deleteObject }],
  ['POST object uploads', { run: beginUpload }],
  ['PUT object uploadId', { run: putPart, parameters: ['partNumber'] }],
  ['GET object uploadId', { run: listParts, parameters: ['max-parts', 'part-number-marker'] }],
  ['POST object uploadId', { run: completeUpload }],
  ['DELETE object uploadId', { run: abortUpload }],
]);

/** A client that sends one of these relies on its effect. */
const MISSING_HEADERS =
  /^x-amz-((copy-source-)?server-side-encryption|object-lock-|grant-|if-match-|tagging$|website-redirect-location$|write-offset-bytes$|rename-)/;
const ONLY_VALUES = new Map([
  ['x-amz-acl', ['private', 'bucket-owner-read', 'bucket-owner-full-control']],
  ['x-amz-storage-class', ['STANDARD']],
]);

/** An unknown parameter may select a different operation, so it is never ignored. @throws S3Error */
export function operationOf({ method, key, query, headers }: S3Request): S3Operation {
  const target = `${method} ${key === '' ? 'bucket' : 'object'}`;
  const names = [...query].flatMap(([name, value]) => (name === 'x-id' || (name === 'versionId' && value === 'null') ? [] : [name]));
  const selector = names.find((name) => OPERATIONS.has(`${target} ${name}`));
  const operation = OPERATIONS.get(selector === undefined ? target : `${target} ${selector}`);
  const unknown = names.find((name) => name !== selector && operation?.parameters?.includes(name) !== true);
  if (unknown !== undefined) throw notInS3(`${target} with ?${unknown}`);
  if (operation === undefined) throw new S3Error('MethodNotAllowed', `The method ${method} is not allowed here`);
  for (const [name, value] of headers)
    if (value !== '' && (MISSING_HEADERS.test(name) || ONLY_VALUES.get(name)?.includes(value) === false))
      throw notInS3(`the header ${name}`);
  return operation;
}
