import { type Shape, flag, nullableTexts, patch, struct, text } from '../values/go-json.schema.js';
import type { CertificatePut, CertificatesPost } from './certificate.js';

const certificatePutFields = {
  name: text,
  type: text,
  restricted: flag,
  projects: nullableTexts,
  certificate: text,
  description: text,
} satisfies Shape<CertificatePut>;

const certificatesPostFields = {
  ...certificatePutFields,
  trust_token: text,
  token: flag,
  password: text,
} satisfies Shape<CertificatesPost & { password: string }>;

/** Other unknown fields are ignored, as in Incus. Ignoring one of these would give a client full access. */
const NARROWING = ['project', 'restrict', 'groups', 'role', 'roles'];

const asSent = struct<CertificatesPost & { password: string }>(certificatesPostFields, NARROWING);

/** Clients written for LXD call the token a password. */
export const CertificatesPostSchema = asSent.transform(
  ({ password, ...post }): CertificatesPost => ({
    ...post,
    trust_token: post.trust_token || password,
  }),
);
export const CertificatePutSchema = struct<CertificatePut>(certificatePutFields, NARROWING);
export const CertificatePutPatchSchema = patch<CertificatePut>(certificatePutFields, NARROWING);
