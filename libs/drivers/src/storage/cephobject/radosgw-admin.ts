import { z } from 'zod';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ProcessResult } from '../../host/programs/process.js';
import { CephClient, LONG_MS, succeeded } from '../ceph/ceph-client.js';
import type { GatewayKey } from '../contract/buckets.js';
import type { Config } from '../contract/specs.js';
import { CLUSTER, USER } from './cephobject-keys.js';

export const PROGRAM = 'radosgw-admin';
/** The program has limits for single requests, but tries again for five minutes when it starts. */
const LIMIT_MS = 30_000;
const ENOENT = 2;

const UserSchema = z.object({
  user_id: z.string(),
  display_name: z.string(),
  max_buckets: z.number(),
  subusers: z.array(z.object({ id: z.string(), permissions: z.string() })),
  keys: z.array(z.object({ user: z.string(), access_key: z.string(), secret_key: z.string() })),
  bucket_quota: z.object({ enabled: z.boolean(), max_size: z.number() }),
});

export type GatewayUser = z.infer<typeof UserSchema>;

/** With the user's name in front, a colon in the key's name cannot name a different user. */
export const subuserOf = (uid: string, key: string): string => `${uid}:${key}`;

/** The commands of `radosgw-admin`. Each value is joined to its option, so that none is read as an option. */
export class RadosgwAdmin {
  private readonly ceph: CephClient;

  constructor(
    pool: Config,
    private readonly signal: AbortSignal,
  ) {
    this.ceph = new CephClient(pool[CLUSTER] ?? '', pool[USER] ?? '');
  }

  /** `user info` would also report a user as missing when Ceph fails to read it. */
  async user(uid: string): Promise<GatewayUser | undefined> {
    const args = ['metadata', 'get', `user:${uid}`];
    const result = await this.run(args);
    if (result.exitCode === ENOENT && result.stderr.includes("can't get key")) return undefined;
    return parsed(z.object({ data: UserSchema }), succeeded(PROGRAM, args, result)).data;
  }

  /** Fails if the user exists with a different display name. The new user may create one bucket. */
  async createUser(uid: string, displayName: string): Promise<GatewayUser> {
    return parsed(UserSchema, await this.ok(['user', 'create', `--uid=${uid}`, `--display-name=${displayName}`, '--max-buckets=1']));
  }

  async forbidNewBuckets(uid: string): Promise<void> {
    await this.ok(['user', 'modify', `--uid=${uid}`, '--max-buckets=-1']);
  }

  async bucketsOf(uid: string): Promise<string[]> {
    return parsed(z.array(z.string()), await this.ok(['bucket', 'list', `--uid=${uid}`]));
  }

  /** Fails if the user has buckets. */
  async removeUser(uid: string): Promise<void> {
    await this.ok(['user', 'rm', `--uid=${uid}`]);
  }

  /** Removes the user's buckets with their objects, and then the user. */
  async purgeUser(uid: string): Promise<void> {
    await this.ok(['user', 'rm', `--uid=${uid}`, '--purge-data'], LONG_MS);
  }

  async setQuota(uid: string, bytes: number | undefined): Promise<void> {
    const scope = ['--quota-scope=bucket', `--uid=${uid}`];
    await this.ok(bytes === undefined ? ['quota', 'disable', ...scope] : ['quota', 'enable', ...scope, `--max-size=${bytes}`]);
  }

  /** Creates a subuser, or gives one a further access key or a new secret. @returns false if a different user has the access key */
  async addKey(uid: string, key: GatewayKey, access: string | undefined): Promise<boolean> {
    const command = access === undefined ? ['key', 'create'] : ['subuser', 'create', `--access=${access}`];
    const args = [...command, ...ofKey(uid, key.name, key['access-key'])];
    const secret = `--secret=${key['secret-key']}`;
    const result = await this.run([...args, secret]).catch((error: unknown) => {
      // Neither its cause nor its details are kept: they have the arguments.
      throw new Fault(error instanceof Fault ? error.kind : 'internal', messageOf(error).replaceAll(secret, '--secret=***'));
    });
    if (result.exitCode !== 0 && result.stderr.includes('existing S3 key')) return false;
    succeeded(PROGRAM, args, result);
    return true;
  }

  async removeKey(uid: string, name: string, accessKey: string): Promise<void> {
    await this.ok(['key', 'rm', ...ofKey(uid, name, accessKey)]);
  }

  async setAccess(uid: string, name: string, access: string): Promise<void> {
    await this.ok(['subuser', 'modify', `--uid=${uid}`, `--subuser=${subuserOf(uid, name)}`, `--access=${access}`]);
  }

  /** Removes its access keys too. */
  async removeSubuser(uid: string, name: string): Promise<void> {
    await this.ok(['subuser', 'rm', `--uid=${uid}`, `--subuser=${subuserOf(uid, name)}`]);
  }

  private async ok(args: readonly string[], limitMs?: number): Promise<string> {
    return succeeded(PROGRAM, args, await this.run(args, limitMs));
  }

  private run(args: readonly string[], limitMs = LIMIT_MS): Promise<ProcessResult> {
    return this.ceph.run(PROGRAM, args, { limitMs, signal: this.signal });
  }
}

const ofKey = (uid: string, name: string, accessKey: string): string[] => [
  `--uid=${uid}`,
  `--subuser=${subuserOf(uid, name)}`,
  '--key-type=s3',
  `--access-key=${accessKey}`,
];

/** The parser's error would quote the output, which has secret keys. */
function parsed<T>(schema: z.ZodType<T>, json: string): T {
  try {
    return schema.parse(JSON.parse(json));
  } catch {
    throw new Fault('internal', `${PROGRAM} returned output in an unknown format`);
  }
}
