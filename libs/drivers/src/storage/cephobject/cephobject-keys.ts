import { type Check, isAbsolutePath, isBool, optional } from '@incus/api/values/value-checks.js';
import { cephName } from '../ceph/ceph-keys.js';
import { POOL_RULES } from '../config/volume-config.js';
import type { Config } from '../contract/specs.js';
import type { DriverKeys } from '../driver.js';
import { admin } from '@incus/api/values/key-rules.js';

export const CLUSTER = 'cephobject.cluster_name';
export const USER = 'cephobject.user.name';
export const ENDPOINT = 'cephobject.radosgw.endpoint';
export const CERTIFICATE = 'cephobject.radosgw.endpoint_cert_file';
export const PREFIX = 'cephobject.bucket.name_prefix';
export const PRISTINE = 'volatile.pool.pristine';

const isEndpoint: Check = (value) => {
  const url = URL.canParse(value) ? new URL(value) : undefined;
  return url !== undefined && /^https?:$/.test(url.protocol) && url.username + url.password + url.search + url.hash === ''
    ? undefined
    : 'Use a URL such as https://s3.example.com, without a user, password or query';
};

/** In the name of a radosgw user, "$" and ":" would name a tenant and a subuser. */
const isPrefix: Check = (value) =>
  /^[A-Za-z0-9][\w.-]*$/.test(value) ? undefined : 'Use letters, digits and ".", "_" or "-", and begin with a letter or digit';

/** Incus accepts the keys of other pools here too. They have no effect. */
const WITHOUT_EFFECT = Object.keys(POOL_RULES).filter((key) => key !== 'volume.size');

export const POOL_KEYS: DriverKeys = {
  rules: {
    [CLUSTER]: admin(cephName),
    [USER]: admin(cephName),
    [ENDPOINT]: admin(optional(isEndpoint)),
    [CERTIFICATE]: admin(optional(isAbsolutePath)),
    [PREFIX]: admin(optional(isPrefix)),
    [PRISTINE]: admin(optional(isBool)),
  },
  texts: {
    ...Object.fromEntries(WITHOUT_EFFECT.map((key) => [key, undefined])),
    [CLUSTER]: ['Name of the Ceph cluster.', '`ceph`'],
    [USER]: ['Ceph user that runs `radosgw-admin`.', '`admin`'],
    [ENDPOINT]: ['URL of the gateway `radosgw`. Required.'],
    [CERTIFICATE]: ['File with the certificate of the gateway, or of its CA, on each member.', 'the usual CAs'],
    [PREFIX]: ['Precedes the names of buckets and their users in the gateway.'],
    [PRISTINE]: ['Incus has created the radosgw user `incus-admin` for this pool. It is removed with the pool.', '`false`'],
  },
};

/** The name of a bucket in the gateway, and of the user that owns it. */
export const gatewayName = (pool: Config, bucket: string): string => `${pool[PREFIX] ?? ''}${bucket}`;

export const bucketUrl = (pool: Config, bucket: string): string =>
  `${(pool[ENDPOINT] ?? '').replace(/\/+$/, '')}/${gatewayName(pool, bucket)}`;
