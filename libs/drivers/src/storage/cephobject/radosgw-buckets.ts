import { conflict, invalid, notFound } from '@incus/base/fault.js';
import type { GatewayBuckets, GatewayKey, GatewayObject, NewGatewayBucket, StoredBucket } from '../contract/buckets.js';
import type { Config } from '../contract/specs.js';
import { gatewayName } from './cephobject-keys.js';
import { GatewayConnection } from './gateway-connection.js';
import { hasCode, readObjects, writeObject } from './gateway-objects.js';
import { type GatewayUser, RadosgwAdmin, subuserOf } from './radosgw-admin.js';

/** Incus creates buckets as this user. */
export const INCUS_ADMIN = 'incus-admin';
/** Requests without a signature have the rights of `anonymous`. */
const RESERVED_USERS: readonly string[] = [INCUS_ADMIN, 'anonymous'];

const markedName = (uid: string, mark: string): string => `${uid} (${mark})`;

/**
 * The layout is that of Incus: each bucket belongs to a user of the same name, which cannot create other buckets, and each key is a
 * subuser. Buckets are removed only through their user, so a foreign bucket of the same name is never reached.
 */
export class RadosgwBuckets implements GatewayBuckets {
  /** @param stopping Ends all calls. */
  constructor(private readonly stopping: AbortSignal) {}

  async requireFree(pool: Config, name: string): Promise<void> {
    const uid = gatewayName(pool, name);
    if (RESERVED_USERS.includes(uid)) throw invalid(`The name "${uid}" is reserved in the gateway. Choose a different name`);
    if ((await this.admin(pool).user(uid)) !== undefined)
      throw conflict(`The gateway already has a user "${uid}", and the bucket needs that name. Choose a different name`);
  }

  async create(
    pool: Config,
    bucket: NewGatewayBucket,
    objects: AsyncIterable<GatewayObject> | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const [admin, uid] = [this.admin(pool), gatewayName(pool, bucket.name)];
    const gateway = await this.connect(pool, await admin.createUser(uid, markedName(uid, bucket.mark)), signal);
    try {
      await gateway.ask({ method: 'PUT', path: uid }).catch((error: unknown) => {
        throw hasCode(error, 'BucketAlreadyExists')
          ? conflict(`The gateway already has a bucket "${uid}". Choose a different name`)
          : error;
      });
      await admin.forbidNewBuckets(uid);
      for await (const object of objects ?? []) await writeObject(gateway, uid, object);
    } finally {
      gateway.close();
    }
  }

  async abandon(pool: Config, { name, mark }: NewGatewayBucket): Promise<void> {
    const [admin, uid] = [this.admin(pool), gatewayName(pool, name)];
    if ((await admin.user(uid))?.display_name === markedName(uid, mark)) await admin.purgeUser(uid);
  }

  async delete(pool: Config, bucket: StoredBucket): Promise<void> {
    const uid = (await this.findOwner(pool, bucket))?.user_id;
    if (uid === undefined) return;
    const others = (await this.admin(pool).bucketsOf(uid)).filter((name) => name !== uid);
    if (others.length > 0)
      throw conflict(
        `The radosgw user "${uid}" also owns the bucket "${others[0]}". Give that to a different user with "radosgw-admin bucket link"`,
      );
    await this.admin(pool).purgeUser(uid);
  }

  async *objects(pool: Config, bucket: StoredBucket, signal: AbortSignal): AsyncGenerator<GatewayObject> {
    const user = await this.owner(pool, bucket);
    const gateway = await this.connect(pool, user, signal);
    try {
      yield* readObjects(gateway, user.user_id);
    } finally {
      gateway.close();
    }
  }

  async setQuota(pool: Config, bucket: StoredBucket, bytes: number | undefined): Promise<void> {
    const { user_id: uid, bucket_quota: quota } = await this.owner(pool, bucket);
    // The gateway rounds up to KiB.
    const isSet = bytes === undefined ? !quota.enabled : quota.enabled && quota.max_size === Math.ceil(bytes / 1024) * 1024;
    if (!isSet) await this.admin(pool).setQuota(uid, bytes);
  }

  async requireFreeKey(pool: Config, bucket: StoredBucket, name: string): Promise<void> {
    const { user_id: uid, subusers } = await this.owner(pool, bucket);
    if (subusers.some(({ id }) => id === subuserOf(uid, name)))
      throw conflict(`The gateway already has a subuser ${JSON.stringify(subuserOf(uid, name))}. Choose a different name for the key`);
  }

  async grantKey(pool: Config, bucket: StoredBucket, key: GatewayKey): Promise<boolean> {
    const { user_id: uid, subusers, keys } = await this.owner(pool, bucket);
    const [admin, id] = [this.admin(pool), subuserOf(uid, key.name)];
    const [access, shownAccess] = key.role === 'admin' ? ['full', 'full-control'] : ['read', 'read'];
    const same = keys.find(({ access_key: accessKey }) => accessKey === key['access-key']);
    if (same !== undefined && same.user !== id) return false;
    const subuser = subusers.find((one) => one.id === id);
    if (subuser === undefined) return admin.addKey(uid, key, access);
    if (same?.secret_key !== key['secret-key'] && !(await admin.addKey(uid, key, undefined))) return false;
    if (subuser.permissions !== shownAccess) await admin.setAccess(uid, key.name, access);
    return true;
  }

  async revokeKey(pool: Config, bucket: StoredBucket, name: string, kept?: string): Promise<void> {
    const user = await this.findOwner(pool, bucket);
    if (user === undefined) return;
    const [admin, uid, id] = [this.admin(pool), user.user_id, subuserOf(user.user_id, name)];
    if (!user.subusers.some((one) => one.id === id)) return;
    if (kept === undefined) return admin.removeSubuser(uid, name);
    for (const key of user.keys) if (key.user === id && key.access_key !== kept) await admin.removeKey(uid, name, key.access_key);
  }

  /** The user may have been removed by hand, and its name used again. @throws Fault `conflict` for a foreign user */
  private async findOwner(pool: Config, { name, accessKeys }: StoredBucket): Promise<GatewayUser | undefined> {
    const uid = gatewayName(pool, name);
    const user = await this.admin(pool).user(uid);
    if (user === undefined || user.keys.some((key) => key.user !== uid && accessKeys.includes(key.access_key))) return user;
    // A bucket without keys has only its layout as proof.
    if (user.subusers.length === 0 && user.max_buckets < 0) return user;
    throw conflict(
      `The radosgw user "${uid}" has none of the keys of the bucket, so it may belong to a different application. See "radosgw-admin user info --uid=${uid}"`,
    );
  }

  private async owner(pool: Config, bucket: StoredBucket): Promise<GatewayUser> {
    const user = await this.findOwner(pool, bucket);
    if (user === undefined) throw notFound(`The gateway has no user "${gatewayName(pool, bucket.name)}" any more. Delete the bucket`);
    return user;
  }

  private connect(pool: Config, { user_id: uid, keys }: GatewayUser, signal: AbortSignal): Promise<GatewayConnection> {
    const key = keys.find(({ user }) => user === uid);
    if (key === undefined)
      throw notFound(
        `The radosgw user "${uid}" has no key of its own. Run "radosgw-admin key create --uid=${uid} --gen-access-key --gen-secret"`,
      );
    return GatewayConnection.open(pool, { accessKey: key.access_key, secretKey: key.secret_key }, AbortSignal.any([signal, this.stopping]));
  }

  private admin(pool: Config): RadosgwAdmin {
    return new RadosgwAdmin(pool, this.stopping);
  }
}
