import { Inject, Injectable } from '@nestjs/common';
import { instancesWithKey } from '@incus/db/repositories/instances/instances-by-key.js';
import { listNamedObjects, NAMED_TABLES } from '@incus/db/repositories/core/named-objects.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { type ObjectType, projectObject, SERVER } from '../../core/access/entitlements.js';
import { OpenFgaClient, type Tuple } from '../../core/access/openfga/openfga-client.js';
import { isNameable, objectId } from '../../core/access/openfga/openfga-object.js';
import { openFgaSettings } from '../../core/access/openfga/openfga-settings.js';
import { clock } from '../../core/clock.js';
import { serviceClient } from '../../core/config/outgoing-calls.js';
import { Log } from '../../core/log.js';
import { LeaderDuty } from '../../core/member/leader-duty.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';

/** Somebody else may have changed the store: it is compared as a whole again after so long. */
const COMPARED_MS = 3_600_000;

/** Everybody who is known may look at the server itself. */
const EVERYBODY: Tuple = { user: 'user:*', relation: 'authenticated', object: objectId(SERVER) };

const TAGS_KEY = 'security.tags';

const isNews = ({ table, before, after }: Commit['changes'][number]): boolean =>
  table === 'config' || table === 'instances_profiles' || NAMED_TABLES.has(table) || (after ?? before)?.['key'] === TAGS_KEY;

const tagTuples = (view: View): Tuple[] =>
  instancesWithKey(view, [TAGS_KEY]).flatMap(({ project, name, config }) =>
    (config[TAGS_KEY] ?? '').split(',').flatMap((tag) => [
      { user: objectId(SERVER), relation: 'server', object: `security_tag:${tag.trim()}` },
      { user: `security_tag:${tag.trim()}`, relation: 'tag', object: objectId({ type: 'instance', project, name }) },
    ]),
  );

const keyOf = ({ user, relation, object }: Tuple): string => `${user} ${relation} ${object}`;

const isOwn = (tuple: Tuple): boolean =>
  ['server', 'project'].includes(tuple.relation) ||
  (tuple.relation === 'tag' && tuple.user.startsWith('security_tag:')) ||
  keyOf(tuple) === keyOf(EVERYBODY);

const NO_TAGS = `${TAGS_KEY} is not written to OpenFGA. Add the type security_tag with the relation server, and the relation tag of instance, to the model of the store`;

/** What the store was found to have. */
interface Present {
  readonly tuples: ReadonlyMap<string, Tuple>;
  readonly atMs: number;
  /** Another leader may have written since. */
  readonly term: number;
}

/**
 * Tells OpenFGA which objects there are, their tags, and to which project each belongs, so that rights on a project reach what is in it. Who has
 * which rights is the administrator's, and never changed here.
 */
@Injectable()
export class OpenFgaTuples {
  private client: OpenFgaClient | undefined;
  private key = '';
  /** Undefined until it was read, and after a failure. */
  private present: Present | undefined;
  private lacksTags = false;
  private unwatch: (() => void) | undefined;
  private readonly duty: LeaderDuty;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log log: Log,
  ) {
    const isDue = (): boolean => this.presentNow() === undefined;
    this.duty = new LeaderDuty({ store, log, what: 'write objects to OpenFGA', work: () => this.write(), isDue });
  }

  start(): void {
    const follow = (): void => this.follow();
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(isNews) && this.follow()), { onGap: follow });
    this.follow();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    const stopped = this.duty.stop();
    this.client?.close();
    await stopped;
  }

  private follow(): void {
    const settings = openFgaSettings(globalConfigNow(this.store));
    const key = JSON.stringify(settings ?? null);
    if (this.key !== key) {
      this.key = key;
      this.client?.close();
      this.client = settings && new OpenFgaClient(settings, serviceClient(this.store));
      this.present = undefined;
      this.warnOfTags(false);
    }
    if (settings === undefined) this.duty.pause();
    else this.duty.resume();
  }

  private presentNow(): Present | undefined {
    const { present } = this;
    const isGood = present?.term === this.store.log.status().term && clock.nowMs() - present.atMs < COMPARED_MS;
    return isGood ? present : undefined;
  }

  private async write(): Promise<void> {
    const { client } = this;
    if (client === undefined) return;
    const present = this.presentNow() ?? (await this.read(client));
    const tags = this.store.readNow(tagTuples);
    const lacksTags = tags.length > 0 && !(await client.takesTags());
    this.warnOfTags(lacksTags);
    const wanted = new Map(this.wanted(lacksTags ? [] : tags).map((tuple) => [keyOf(tuple), tuple]));
    const added = [...wanted].filter(([key]) => !present.tuples.has(key)).map(([, tuple]) => tuple);
    const removed = [...present.tuples].filter(([key]) => !wanted.has(key)).map(([, tuple]) => tuple);
    // After a failure nobody knows what was written.
    this.present = undefined;
    await client.write(added, removed);
    if (this.client === client) this.present = { ...present, tuples: wanted };
  }

  private async read(client: OpenFgaClient): Promise<Present> {
    const { term } = this.store.log.status();
    const tuples = (await client.tuples()).filter(isOwn);
    return { tuples: new Map(tuples.map((tuple) => [keyOf(tuple), tuple])), atMs: clock.nowMs(), term };
  }

  private warnOfTags(lacksTags: boolean): void {
    if (lacksTags === this.lacksTags) return;
    this.lacksTags = lacksTags;
    if (lacksTags) this.warnings.report({ kind: 'openFgaWithoutTags', message: NO_TAGS });
    else this.warnings.resolve({ kind: 'openFgaWithoutTags' });
  }

  private wanted(tags: readonly Tuple[]): Tuple[] {
    const tuples = this.store.readNow(listNamedObjects).map(({ type, project, name }): Tuple => {
      const object = objectId({ type: type as ObjectType, project, name });
      return type === 'project' || project === ''
        ? { user: objectId(SERVER), relation: 'server', object }
        : { user: objectId(projectObject(project)), relation: 'project', object };
    });
    return [EVERYBODY, ...tuples, ...tags].filter(({ user, object }) => isNameable(user) && isNameable(object));
  }
}
