import { z } from 'zod';
import { ALGORITHMS, CHECKSUM_TYPES } from '../protocol/checksums.js';
import { S3Error } from '../protocol/s3-error.js';
import { bytesOf, type S3Request, textOf } from '../protocol/s3-request.js';

/** Headers that are stored with an object. Incus stores none of them. */
export const STORED_HEADERS = ['cache-control', 'content-disposition', 'content-encoding', 'content-language', 'expires'] as const;

const ATTRIBUTES_BYTES_MAX = 2560;

const value = z.string().regex(/^[^\0-\x08\n-\x1f\x7f]*$/);
const values = z.record(z.string().regex(/^[\w!#$%&'*+.^`|~-]+$/), value);
const AttributesSchema = z.object({
  content_type: value.optional(),
  user_meta: values.optional(),
  headers: z.partialRecord(z.enum(STORED_HEADERS), value).optional(),
});
const time = z.string().refine((text) => !Number.isNaN(Date.parse(text)));

/** As an export carries it beside the attributes. */
export const ChecksumSchema = z.object({ algorithm: z.enum(ALGORITHMS), value: z.string().regex(/^[A-Za-z0-9+/=]{1,64}(-\d{1,5})?$/) });

/** The JSON of `KEY.meta`. Only this server writes `headers`, `key` and the fields after it. */
export const MetaSchema = AttributesSchema.extend({
  etag: z.string().regex(/^[\w-]+$/),
  size: z.number(),
  last_modified: time,
  key: z.string().optional(),
  checksum: ChecksumSchema.optional(),
  /** See `block-digests.ts`. */
  blocks: z.object({ bytes: z.int().positive(), digests: z.string() }).optional(),
  /** The multipart upload that has made it. */
  upload_id: z.string().optional(),
});
/** The JSON of `upload.json`. */
export const UploadSchema = AttributesSchema.extend({
  key: z.string(),
  initiated: time,
  checksum: z.object({ algorithm: z.enum(ALGORITHMS), type: z.enum(CHECKSUM_TYPES) }).optional(),
});

/** What a client says about an object. */
export type Attributes = z.infer<typeof AttributesSchema>;
export type ObjectMeta = z.infer<typeof MetaSchema>;
export type UploadInfo = z.infer<typeof UploadSchema>;

/** Drops all other fields. @throws S3Error */
export function checkedAttributes(given: unknown): Attributes {
  const { data } = AttributesSchema.safeParse(given);
  if (data === undefined) throw new S3Error('InvalidArgument', 'The metadata has a name or value that no header can have');
  if (Buffer.byteLength(JSON.stringify(data)) > ATTRIBUTES_BYTES_MAX)
    throw new S3Error('MetadataTooLarge', `The metadata has more than ${ATTRIBUTES_BYTES_MAX} bytes`);
  return data;
}

export const attributesOf = ({ content_type, user_meta, headers }: Attributes): Attributes => ({ content_type, user_meta, headers });

/** Undefined for a file that a crash has damaged. */
export function parseStored<T>(schema: z.ZodType<T>, json: string): T | undefined {
  try {
    return schema.safeParse(JSON.parse(json)).data;
  } catch {
    return undefined;
  }
}

export const USER_META = 'x-amz-meta-';

/** @throws S3Error */
export function attributesFrom({ headers }: Pick<S3Request, 'headers'>): Attributes {
  const user = [...headers].flatMap(([name, value]) => (name.startsWith(USER_META) ? [[name.slice(USER_META.length), textOf(value)]] : []));
  const stored = STORED_HEADERS.flatMap((name) => {
    const given = headers.get(name) ?? '';
    const value = name === 'content-encoding' ? given.replace(/^aws-chunked(, ?|$)|, ?aws-chunked/, '') : given;
    return value === '' ? [] : [[name, textOf(value)]];
  });
  return checkedAttributes({
    content_type: textOf(headers.get('content-type') ?? '') || undefined,
    user_meta: user.length === 0 ? undefined : Object.fromEntries(user),
    headers: stored.length === 0 ? undefined : Object.fromEntries(stored),
  });
}

/** The reverse of {@link attributesFrom}. */
export function headersFrom({ content_type, headers, user_meta }: Attributes): Record<string, string> {
  const user = Object.entries(user_meta ?? {}).map(([name, text]) => [`${USER_META}${name.toLowerCase()}`, text] as const);
  const all = [['content-type', content_type || undefined] as const, ...Object.entries(headers ?? {}), ...user];
  return Object.fromEntries(all.flatMap(([name, text]) => (text === undefined ? [] : [[name, bytesOf(text)]])));
}
