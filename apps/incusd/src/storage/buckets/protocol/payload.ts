import { createHash } from 'node:crypto';
import { decodeChunks } from './aws-chunked.js';
import { algorithmOf, digestFor, isChecksumHeader, type ObjectChecksum } from './checksums.js';
import { notInS3, S3Error } from './s3-error.js';
import { type S3Request, wholeNumber } from './s3-request.js';
import { type Proof, UNSIGNED } from './signature.js';

/** The decoded body of a request. Reading `chunks` fails at the end unless every signature and checksum matches. */
export interface Payload {
  /** Undefined: the client did not announce the length. */
  readonly bytes: number | undefined;
  readonly chunks: AsyncIterable<Buffer>;
  /** Set if the client sends a checksum. Its value may come after the body. */
  readonly checksum?: (() => ObjectChecksum) | undefined;
}

const CHUNKED = /^STREAMING-(AWS4-HMAC-SHA256-PAYLOAD(-TRAILER)?|UNSIGNED-PAYLOAD-TRAILER)$/;

/** @throws S3Error */
export function payloadOf({ headers }: Pick<S3Request, 'headers'>, proof: Proof, body: AsyncIterable<Buffer>): Payload {
  const isChunked = CHUNKED.test(proof.payload);
  const isHashed = /^[0-9a-f]{64}$/i.test(proof.payload);
  if (!isChunked && !isHashed && proof.payload !== UNSIGNED) throw notInS3(`x-amz-content-sha256: ${proof.payload}`);
  if (!isChunked && headers.has('x-amz-decoded-content-length'))
    throw new S3Error('InvalidRequest', 'An aws-chunked body needs a STREAMING value in x-amz-content-sha256');
  const lengthHeader = isChunked ? 'x-amz-decoded-content-length' : 'content-length';
  const length = headers.get(lengthHeader);
  const announced = (headers.get('x-amz-trailer') ?? '').split(',').map((name) => name.trim().toLowerCase());
  const names = new Set([...headers.keys(), ...announced].filter(isChecksumHeader));
  const digests = [...names].map((name) => ({ name, digest: digestFor(name) }));
  const trailers = new Map<string, string>();
  const kept = [...names].find((name) => name !== 'content-md5');
  const checksum =
    kept === undefined ? undefined : () => ({ algorithm: algorithmOf(kept), value: headers.get(kept) ?? trailers.get(kept) ?? '' });

  async function* chunks(): AsyncGenerator<Buffer> {
    const hash = createHash('sha256');
    const verify = proof.payload.includes('UNSIGNED') ? undefined : proof.verifyNext;
    for await (const chunk of isChunked ? decodeChunks(body, verify, trailers) : body) {
      if (isHashed) hash.update(chunk);
      for (const { digest } of digests) digest.update(chunk);
      yield chunk;
    }
    if (isHashed && hash.digest('hex') !== proof.payload.toLowerCase())
      throw new S3Error('XAmzContentSHA256Mismatch', 'The body does not match x-amz-content-sha256');
    for (const { name, digest } of digests)
      if (digest.digest().toString('base64') !== (headers.get(name) ?? trailers.get(name)))
        throw new S3Error('BadDigest', `The body does not match ${name}`);
  }
  return { bytes: length === undefined ? undefined : wholeNumber(lengthHeader, length), chunks: chunks(), checksum };
}
