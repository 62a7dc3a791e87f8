import { attributesFrom } from '../objects/object-meta.js';
import { type Expected, MultipartUploads, PARTS_MAX, type Upload } from '../objects/multipart-uploads.js';
import { requireNewKey } from '../objects/object-names.js';
import {
  ALGORITHMS,
  algorithmOf,
  fieldOf,
  isChecksumHeader,
  objectFields,
  partFields,
  partHeaders,
  requestedAlgorithm,
  requestedType,
} from '../protocol/checksums.js';
import { S3Error } from '../protocol/s3-error.js';
import { type S3Request, wholeNumber } from '../protocol/s3-request.js';
import { childrenOf, childText, readXml } from '../protocol/xml.js';
import { rangeOf, writeCondition } from './conditions.js';
import { type Exchange, isoTime, patiently, quoted, sendResult, sized } from './exchange.js';
import { pageSize } from './list-operations.js';
import { withCopySource } from './object-operations.js';

const uploadOf = ({ query, key }: S3Request): Upload => ({ id: query.get('uploadId') ?? '', key });

function partNumber(text = ''): number {
  const number = wholeNumber('The part number', text);
  if (number < 1 || number > PARTS_MAX) throw new S3Error('InvalidArgument', `The part number must be between 1 and ${PARTS_MAX}`);
  return number;
}

export async function beginUpload({ request, response, store }: Exchange): Promise<void> {
  requireNewKey(request.key);
  const algorithm = requestedAlgorithm(request);
  const checksum = algorithm && { algorithm, type: requestedType(request) ?? (algorithm === 'crc64nvme' ? 'FULL_OBJECT' : 'COMPOSITE') };
  const id = await new MultipartUploads(store).begin(request.key, attributesFrom(request), checksum);
  if (checksum !== undefined)
    response.setHeader('x-amz-checksum-algorithm', checksum.algorithm.toUpperCase()).setHeader('x-amz-checksum-type', checksum.type);
  sendResult(response, 'InitiateMultipartUploadResult', { Bucket: request.bucket, Key: request.key, UploadId: id });
}

export async function putPart(exchange: Exchange): Promise<void> {
  const { request, response, store, signal } = exchange;
  const [uploads, number] = [new MultipartUploads(store), partNumber(request.query.get('partNumber'))];
  if (!request.headers.has('x-amz-copy-source')) {
    const meta = await uploads.writePart(uploadOf(request), number, sized(exchange.payload()));
    return void response.writeHead(200, { etag: quoted(meta), ...partHeaders(meta.checksum), 'content-length': 0 }).end();
  }
  const meta = await withCopySource(exchange, ({ meta: { size }, content }) => {
    const header = request.headers.get('x-amz-copy-source-range');
    const range = header === undefined ? { start: 0, bytes: size } : rangeOf(header, size);
    if (range === undefined) throw new S3Error('InvalidArgument', 'x-amz-copy-source-range must be bytes=FIRST-LAST');
    const part = sized({ bytes: range.bytes, chunks: content(signal, range.start, range.bytes) });
    return patiently(response, uploads.writePart(uploadOf(request), number, part));
  });
  sendResult(response, 'CopyPartResult', { LastModified: isoTime(meta.last_modified), ETag: quoted(meta), ...partFields(meta.checksum) });
}

function expectedBy(request: S3Request): Expected {
  const { headers } = request;
  const size = headers.get('x-amz-mp-object-size');
  const [checksum, second] = [...headers]
    .filter(([name]) => name !== 'content-md5' && isChecksumHeader(name))
    .map(([name, value]) => ({ algorithm: algorithmOf(name), value }));
  if (second !== undefined) throw new S3Error('InvalidRequest', 'An object can have only one x-amz-checksum header');
  return { bytes: size === undefined ? undefined : wholeNumber('x-amz-mp-object-size', size), checksum, type: requestedType(request) };
}

export async function completeUpload(exchange: Exchange): Promise<void> {
  const { request, response, store, signal } = exchange;
  requireNewKey(request.key);
  // Here these headers describe the whole object.
  const headers = new Map([...request.headers].filter(([name]) => !name.startsWith('x-amz-checksum-')));
  const parts = childrenOf(await readXml(exchange.payload(headers).chunks, 'CompleteMultipartUpload'), 'Part').map((part) => ({
    number: partNumber(childText(part, 'PartNumber')?.trim()),
    etag: (childText(part, 'ETag') ?? '').trim().replaceAll('"', ''),
    checksum: ALGORITHMS.map((algorithm) => ({ algorithm, value: childText(part, fieldOf(algorithm))?.trim() ?? '' })).find(
      ({ value }) => value !== '',
    ),
  }));
  if (parts.length === 0) throw new S3Error('MalformedXML', 'The upload needs at least one part');
  const joining = new MultipartUploads(store).complete(uploadOf(request), parts, writeCondition(exchange), signal, expectedBy(request));
  const meta = await patiently(response, joining);
  sendResult(response, 'CompleteMultipartUploadResult', {
    Bucket: request.bucket,
    Key: request.key,
    ETag: quoted(meta),
    ...objectFields(meta.checksum),
  });
}

export async function abortUpload({ request, response, store }: Exchange): Promise<void> {
  await new MultipartUploads(store).abort(uploadOf(request));
  response.writeHead(204).end();
}

export async function listParts({ request, response, store }: Exchange): Promise<void> {
  const upload = uploadOf(request);
  const after = wholeNumber('part-number-marker', request.query.get('part-number-marker') || '0');
  const count = pageSize(request, 'max-parts');
  const { parts, isTruncated } = await new MultipartUploads(store).parts(upload, after, count);
  sendResult(response, 'ListPartsResult', {
    ...{ Bucket: request.bucket, Key: upload.key, UploadId: upload.id, StorageClass: 'STANDARD' },
    ...{ PartNumberMarker: after, NextPartNumberMarker: parts.at(-1)?.number ?? after, MaxParts: count, IsTruncated: isTruncated },
    Part: parts.map((part) => ({
      PartNumber: part.number,
      LastModified: isoTime(part.last_modified),
      ETag: quoted(part),
      Size: part.size,
      ...partFields(part.checksum),
    })),
  });
}
