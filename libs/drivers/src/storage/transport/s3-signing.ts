import { createHash, createHmac } from 'node:crypto';

export interface S3Signer {
  readonly accessKey: string;
  readonly secretKey: string;
  readonly region: string;
}

export interface UnsignedRequest {
  readonly method: string;
  readonly host: string;
  /** Not percent-encoded. */
  readonly path: string;
  readonly query: Readonly<Record<string, string>>;
  /** Names in lower case. Each character of a value is one byte. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** SHA-256 of the body, in hex. */
  readonly hash: string;
}

/** Signs a request with version 4. @returns The encoded path with its query, and all headers. */
export function signedRequest(
  { method, host, path, query, headers, hash }: UnsignedRequest,
  { accessKey, secretKey, region }: S3Signer,
): { readonly target: string; readonly headers: Record<string, string> } {
  const encodedPath = path.split('/').map(escaped).join('/');
  const search = sorted(query)
    .map(([name, value]) => `${name}=${escaped(value)}`)
    .join('&');
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
  const signed = sorted({ ...headers, host, 'x-amz-content-sha256': hash, 'x-amz-date': time });
  const names = signed.map(([name]) => name).join(';');
  const lines = signed.map(([name, value]) => `${name}:${value.replace(/[ \t]+/g, ' ').replace(/^ | $/g, '')}`);
  const canonical = [method, encodedPath, search, ...lines, '', names, hash].join('\n');
  const scope = [time.slice(0, 8), region, 's3', 'aws4_request'];
  const text = ['AWS4-HMAC-SHA256', time, scope.join('/'), createHash('sha256').update(canonical, 'latin1').digest('hex')].join('\n');
  const signature = [...scope, text].reduce(hmac, Buffer.from(`AWS4${secretKey}`)).toString('hex');
  const authorization = `AWS4-HMAC-SHA256 Credential=${accessKey}/${scope.join('/')}, SignedHeaders=${names}, Signature=${signature}`;
  return { target: search === '' ? encodedPath : `${encodedPath}?${search}`, headers: { ...Object.fromEntries(signed), authorization } };
}

const sorted = (values: Readonly<Record<string, string>>): [string, string][] =>
  Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1));
const escaped = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`);
const hmac = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(text).digest();
