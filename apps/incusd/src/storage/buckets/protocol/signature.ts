import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import { digestFor, isChecksumHeader } from './checksums.js';
import { notInS3, S3Error } from './s3-error.js';
import { bytesOf, cut, encoded, encodedPath, type S3Request } from './s3-request.js';

/** Who a request claims to come from. */
export interface Claim {
  readonly accessKey: string;
  /** @returns Undefined if the signature was not made with this secret. */
  verify(secretKey: string): Proof | undefined;
}

/** What a valid signature says about the body. */
export interface Proof {
  /** SHA-256 in hex, `UNSIGNED-PAYLOAD`, or the name of a chunked encoding. */
  readonly payload: string;
  /** Checks the next signature of a chunked body. Each depends on the one before. */
  readonly verifyNext?: (part: 'PAYLOAD' | 'TRAILER', hash: string, signature: string) => boolean;
}

const ALGORITHM = 'AWS4-HMAC-SHA256';
export const UNSIGNED = 'UNSIGNED-PAYLOAD';
const SKEW_MS_MAX = 15 * 60_000;
const EXPIRY_SECONDS_MAX = 7 * 24 * 3600;

export const sha256 = (bytes: string): string => createHash('sha256').update(bytes, 'latin1').digest('hex');
const EMPTY_HASH = sha256('');
const hmac = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(text).digest();

function isSame(one: string, other: string): boolean {
  const [a, b] = [Buffer.from(one), Buffer.from(other)];
  return a.length === b.length && timingSafeEqual(a, b);
}

const malformed = (what: string): S3Error => new S3Error('AuthorizationHeaderMalformed', `The signature has an invalid ${what}`);
const expired = (): S3Error => new S3Error('AccessDenied', 'Request has expired');

/** Reads a signature of version 4 from the header or the URL, or one of version 2 from the URL. @throws S3Error, also for its age */
export function claimOf(request: S3Request, nowMs: number): Claim {
  const { headers, query } = request;
  const found = [headers.has('authorization'), query.has('X-Amz-Signature'), query.has('Signature')];
  if (!found.includes(true)) throw new S3Error('AccessDenied', 'The request is not signed, and buckets have no public access');
  if (found.indexOf(true) !== found.lastIndexOf(true)) throw new S3Error('InvalidArgument', 'The request has more than one signature');
  return found[0] ? fromHeader(request, nowMs) : found[1] ? fromUrl(request, nowMs) : fromVersion2Url(request, nowMs);
}

interface Signed {
  readonly credential: string;
  readonly headerNames: string;
  readonly signature: string;
  readonly time: string;
  readonly payload: string;
}

function fromHeader(request: S3Request, nowMs: number): Claim {
  const { headers } = request;
  const [algorithm, rest] = cut(headers.get('authorization') ?? '', ' ');
  if (algorithm !== ALGORITHM) throw notInS3(`signatures other than ${ALGORITHM} in the Authorization header`);
  const fields = new Map(rest.split(',').map((field) => cut(field.trim(), '=')));
  const time = headers.get('x-amz-date') ?? compactTime(Date.parse(headers.get('date') ?? ''));
  if (Math.abs(timeOf(time) - nowMs) > SKEW_MS_MAX)
    throw new S3Error('RequestTimeTooSkewed', "The request's time differs from the server's by more than 15 minutes");
  const [credential = '', headerNames = '', signature = ''] = ['Credential', 'SignedHeaders', 'Signature'].map((name) => fields.get(name));
  return version4(request, { credential, headerNames, signature, time, payload: headers.get('x-amz-content-sha256') ?? EMPTY_HASH });
}

function fromUrl(request: S3Request, nowMs: number): Claim {
  const field = (name: string): string => request.query.get(`X-Amz-${name}`) ?? '';
  if (field('Algorithm') !== ALGORITHM) throw malformed('algorithm');
  if (!/^\d{1,6}$/.test(field('Expires')) || Number(field('Expires')) > EXPIRY_SECONDS_MAX) throw malformed('expiry: at most 7 days');
  const signedAtMs = timeOf(field('Date'));
  if (signedAtMs > nowMs + SKEW_MS_MAX) throw new S3Error('AccessDenied', 'Request is not valid yet');
  if (nowMs > signedAtMs + Number(field('Expires')) * 1000) throw expired();
  const signed = { credential: field('Credential'), headerNames: field('SignedHeaders'), signature: field('Signature') };
  return version4(request, { ...signed, time: field('Date'), payload: field('Content-Sha256') || UNSIGNED });
}

const compactTime = (ms: number): string => (Number.isNaN(ms) ? '' : new Date(ms).toISOString().replace(/[-:]|\.\d+/g, ''));

function timeOf(time: string): number {
  const ms = Date.parse(time.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/, '$1-$2-$3T$4:$5:$6Z'));
  if (time === '' || compactTime(ms) !== time) throw malformed('date');
  return ms;
}

/** Every region is accepted. */
function version4(request: S3Request, { credential, headerNames, signature, time, payload }: Signed): Claim {
  const { method, headers } = request;
  const parts = credential.split('/');
  const scope = parts.splice(-4);
  if (parts.length === 0 || scope[0] !== time.slice(0, 8) || scope[2] !== 's3' || scope[3] !== 'aws4_request')
    throw malformed('credential');
  const names = headerNames.split(';');
  if (new Set(names).size !== names.length) throw malformed('list of headers');
  // Otherwise the holder of a signed URL could turn an upload into a copy of any object.
  const needed = ['host', ...[...headers.keys()].filter((name) => name.startsWith('x-amz-') && name !== 'x-amz-content-sha256')];
  const unsigned = needed.find((name) => !names.includes(name));
  if (unsigned !== undefined) throw new S3Error('AccessDenied', `The header ${unsigned} must be signed`);
  const search = [...request.query]
    .filter(([name]) => name !== 'X-Amz-Signature')
    .map(([name, value]) => [encoded(name), encoded(value)] as const)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map((pair) => pair.join('='))
    .join('&');
  const lines = names.map((name) => `${name}:${(headers.get(name) ?? '').replace(/[ \t]+/g, ' ')}`);
  // Some clients sign the path as they send it.
  const hashes = [encodedPath(request.path), request.rawPath].map((path) =>
    sha256([method, path, search, ...lines, '', headerNames, payload].join('\n')),
  );
  const verify = (secretKey: string): Proof | undefined => {
    const key = scope.reduce(hmac, Buffer.from(`AWS4${secretKey}`));
    const sign = (algorithm: string, ...rest: string[]): string =>
      hmac(key, [algorithm, time, scope.join('/'), ...rest].join('\n')).toString('hex');
    if (!hashes.some((hash) => isSame(sign(ALGORITHM, hash), signature))) return undefined;
    let previous = signature;
    const verifyNext: Proof['verifyNext'] = (part, hash, given) => {
      previous = sign(`${ALGORITHM}-${part}`, previous, ...(part === 'PAYLOAD' ? [EMPTY_HASH] : []), hash);
      return isSame(previous, given);
    };
    return { payload, verifyNext };
  };
  return { accessKey: parts.join('/'), verify };
}

const VERSION_2_FIELDS: ReadonlySet<string> = new Set(['AWSAccessKeyId', 'Expires', 'Signature']);

/** The parameters that version 2 signs and that this server knows. */
const VERSION_2_RESOURCES = /^(response-[a-z-]+|partNumber|uploadId|uploads)$/;
/** Headers that a signed URL may carry as parameters. */
const HEADER_IN_URL = /^(content-type|content-md5|x-amz-[\w.-]+)$/i;

/** `s3cmd signurl` and boto3 make these. They cover only some parameters, so they are accepted for one object and without any others. */
function fromVersion2Url({ method, rawPath, key, query, headers: sent }: S3Request, nowMs: number): Claim {
  const expires = query.get('Expires') ?? '';
  if (!/^\d{1,12}$/.test(expires)) throw malformed('expiry');
  if (nowMs > Number(expires) * 1000) throw expired();
  if ((Number(expires) - EXPIRY_SECONDS_MAX) * 1000 > nowMs + SKEW_MS_MAX) throw malformed('expiry: at most 7 days');
  if (key === '') throw notInS3('signature version 2 for this request');
  const [headers, resources] = [new Map(sent), [] as string[]];
  for (const [name, value] of [...query].sort(([a], [b]) => (a < b ? -1 : 1))) {
    // A line break would let one value stand for two signed headers.
    if (HEADER_IN_URL.test(name) && !value.includes('\n')) headers.set(name.toLowerCase(), bytesOf(value));
    else if (VERSION_2_RESOURCES.test(name)) resources.push(value === '' ? name : `${name}=${value}`);
    else if (!VERSION_2_FIELDS.has(name)) throw notInS3(`signature version 2 with ?${name}`);
  }
  const search = resources.length === 0 ? '' : `?${resources.join('&')}`;
  const amazon = [...headers.keys()].filter((name) => name.startsWith('x-amz-')).sort();
  const text = [
    ...[method, headers.get('content-md5') ?? '', headers.get('content-type') ?? '', expires],
    ...amazon.map((name) => `${name}:${headers.get(name)}`),
    bytesOf(`${rawPath}${search}`),
  ].join('\n');
  const verify = (secretKey: string): Proof | undefined =>
    isSame(createHmac('sha1', secretKey).update(text, 'latin1').digest('base64'), query.get('Signature') ?? '')
      ? { payload: UNSIGNED }
      : undefined;
  return { accessKey: query.get('AWSAccessKeyId') ?? '', verify };
}

const VERSION_4_FIELDS = /^x-amz-(algorithm|credential|date|expires|signedheaders|signature|content-sha256)$/i;

/** The request without its signature. A signed URL may carry headers as parameters, and those become headers again. */
export function withoutSignature(request: S3Request): S3Request {
  const [query, headers] = [new Map<string, string>(), new Map(request.headers)];
  for (const [name, value] of request.query) {
    if (VERSION_2_FIELDS.has(name) || VERSION_4_FIELDS.test(name)) continue;
    // The JavaScript SDK signs the URL of an upload with the checksum of an empty body.
    if (name.startsWith('x-amz-') && isChecksumHeader(name) && value === digestFor(name).digest().toString('base64')) continue;
    if (HEADER_IN_URL.test(name)) headers.set(name.toLowerCase(), bytesOf(value));
    else query.set(name, value);
  }
  return { ...request, query, headers };
}
