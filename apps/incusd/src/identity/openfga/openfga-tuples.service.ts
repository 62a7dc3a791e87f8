import { Inject, Injectable } from '@nestjs/common';
import { deleteFormerName, FORMER_NAMES, listFormerNames } from '@incus/db/repositories/access/former-names.repository.js';
import { instancesWithKey } from '@incus/db/repositories/instances/instances-by-key.js';
import {
  hasNamedObject,
  listNamedObjects,
  type NamedObject,
  objectsChangedBy,
} from '@incus/db/repositories/core/named-objects.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { findInstance, listInstanceNamesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { projectObject, SERVER } from '../../core/access/entitlements.js';
import { OpenFgaClient, type Tuple } from '../../core/access/openfga/openfga-client.js';
import { idOf, isNameable, objectId } from '../../core/access/openfga/openfga-object.js';
import { openFgaSettings } from '@incus/api/server/openfga-settings.js';
import { clock } from '../../core/clock.js';
import { serviceClient } from '../../core/config/outgoing-calls.js';
import { Log } from '../../core/log.js';
import { LeaderDuty } from '../../core/member/leader-duty.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { SlicedRead } from '../../core/sliced-read.js';

/** Somebody else may have changed the store: it is compared as a whole again after so long. */
const COMPARED_MS = 3_600_000;

/** Everybody who is known may look at the server itself. */
const EVERYBODY: Tuple = { user: 'user:*', relation: 'authenticated', object: objectId(SERVER) };

const TAGS_KEY = 'security.tags';
/** With more changed objects, all are compared. */
const CHANGED_MAX = 1_000;

const tagTuplesOf = ({ project, name }: Pick<NamedObject, 'project' | 'name'>, tags = ''): Tuple[] =>
  (tags === '' ? [] : tags.split(',')).flatMap((tag) => [
    { user: objectId(SERVER), relation: 'server', object: `security_tag:${tag.trim()}` },
    { user: `security_tag:${tag.trim()}`, relation: 'tag', object: objectId({ type: 'instance', project, name }) },
  ]);

const parentTuple = (one: NamedObject): Tuple =>
  one.type === 'project' || one.project === ''
    ? { user: objectId(SERVER), relation: 'server', object: idOf(one) }
    : { user: objectId(projectObject(one.project)), relation: 'project', object: idOf(one) };

const isWritable = ({ user, object }: Tuple): boolean => isNameable(user) && isNameable(object);

const keyOf = ({ user, relation, object }: Tuple): string => `${user} ${relation} ${object}`;

const byKey = (tuples: readonly Tuple[]): Map<string, Tuple> => new Map(tuples.map((tuple) => [keyOf(tuple), tuple]));

const isOwn = (tuple: Tuple): boolean =>
  ['server', 'project'].includes(tuple.relation) ||
  (tuple.relation === 'tag' && tuple.user.startsWith('security_tag:')) ||
  keyOf(tuple) === keyOf(EVERYBODY);

const NO_TAGS = `${TAGS_KEY} is not written to OpenFGA. Add the type security_tag with the relation server, and the relation tag of instance, to the model of the store`;

interface Difference {
  readonly added: readonly Tuple[];
  readonly removed: readonly Tuple[];
}

/** What the store was found to have. */
interface Present {
  readonly tuples: Map<string, Tuple>;
  /** The IDs of the instances that have a tuple with a tag. */
  readonly tagged: Set<string>;
  readonly atMs: number;
  /** Another leader may have written since. */
  readonly term: number;
}

/**
 * Tells OpenFGA which objects there are, their tags, and to which project each belongs, so that rights on a project reach what is in it. Who has
 * which rights is the administrator's: grants only follow their object through a rename, and are deleted with it.
 */
@Injectable()
export class OpenFgaTuples {
  private client: OpenFgaClient | undefined;
  private key = '';
  /** Undefined until it was read, and after a failure. */
  private present: Present | undefined;
  private lacksTags = false;
  /** The objects whose tuples may be out of date, by ID. Undefined: any. */
  private changed: Map<string, NamedObject> | undefined;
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
    const onGap = (): void => {
      this.changed = undefined;
      this.follow();
    };
    this.unwatch = this.store.watch((commit) => this.hear(commit), { onGap });
    this.follow();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    const stopped = this.duty.stop();
    this.client?.close();
    await stopped;
  }

  private hear({ changes }: Commit): void {
    if (changes.some(({ table }) => table === 'config')) this.follow();
    if (this.client === undefined) return;
    if (changes.some(({ table, after }) => table === FORMER_NAMES && after !== undefined)) this.duty.resume();
    const found = this.store.readNow((view) => changes.map((change) => changedObjects(view, change)));
    for (const objects of found) {
      if (objects === undefined) this.changed = undefined;
      for (const object of objects ?? []) this.changed?.set(idOf(object), object);
    }
    if ((this.changed?.size ?? 0) > CHANGED_MAX) this.changed = undefined;
    if (found.some((objects) => objects?.length !== 0)) this.duty.resume();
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
    const known = this.presentNow();
    const changed = known === undefined || this.lacksTags ? undefined : this.changed;
    this.changed = new Map();
    // After a failure nobody knows what was written.
    this.present = undefined;
    await this.handOnGrants(client);
    const present = known ?? (await this.read(client));
    const { added, removed } =
      (changed && (await this.differenceFor(client, present, changed))) ?? (await this.difference(client, present));
    await client.write(added, removed);
    for (const tuple of removed) present.tuples.delete(keyOf(tuple));
    for (const tuple of added) present.tuples.set(keyOf(tuple), tuple);
    for (const { relation, object } of added) if (relation === 'tag') present.tagged.add(object);
    if (this.client === client) this.present = present;
  }

  /** Only a recorded deletion or rename changes grants. An object that a restored database lacks keeps them. */
  private async handOnGrants(client: OpenFgaClient): Promise<void> {
    const { term } = this.store.log.status();
    const grantsOn = async (id: string): Promise<Tuple[]> => (isNameable(id) ? await client.tuples(id) : []).filter((one) => !isOwn(one));
    for (const { id, former, successor } of this.store.readNow(listFormerNames)) {
      const grants = await grantsOn(idOf(former));
      const object = successor && idOf(successor);
      const moved = object === undefined ? [] : grants.map((grant) => ({ ...grant, object })).filter(isWritable);
      const there = byKey(object === undefined || moved.length === 0 ? [] : await grantsOn(object));
      // A new leader may have done this already, and the grants would be those of the next object.
      if (this.store.log.status().term !== term) return;
      const added = moved.filter((grant) => !there.has(keyOf(grant)));
      // In this order, an interruption loses nothing.
      await client.write(added, []);
      await client.write([], grants);
      // Before the next: repeating this one after it could give away the grants of a different object.
      await this.store.transaction(async (tx) => deleteFormerName(tx, id));
    }
  }

  /** @returns Undefined if a full comparison is needed, because a tag may have lost its last instance or cannot be written. */
  private async differenceFor(
    client: OpenFgaClient,
    present: Present,
    changed: ReadonlyMap<string, NamedObject>,
  ): Promise<Difference | undefined> {
    if ([...changed.keys()].some((id) => present.tagged.has(id))) return undefined;
    const read = new SlicedRead(this.store);
    const objects = await read.map([...changed.values()], (view, object) => {
      const tags = object.type === 'instance' ? findInstance(view, object.project, object.name)?.expandedConfig[TAGS_KEY] : '';
      return { parent: parentTuple(object), exists: hasNamedObject(view, object), tags: tagTuplesOf(object, tags) };
    });
    if (objects.some(({ tags }) => tags.length > 0) && !(await client.takesTags())) return undefined;
    const wanted = objects.flatMap(({ parent, exists, tags }) => (exists ? [parent, ...tags] : [])).filter(isWritable);
    return {
      added: [...byKey(wanted).values()].filter((tuple) => !present.tuples.has(keyOf(tuple))),
      removed: objects.flatMap(({ parent, exists }) => (!exists && present.tuples.has(keyOf(parent)) ? parent : [])),
    };
  }

  private async difference(client: OpenFgaClient, present: Present): Promise<Difference> {
    const read = new SlicedRead(this.store);
    const tags = read.now((view) => instancesWithKey(view, [TAGS_KEY])).flatMap((one) => tagTuplesOf(one, one.config[TAGS_KEY]));
    const lacksTags = tags.length > 0 && !(await client.takesTags());
    this.warnOfTags(lacksTags);
    const projects = ['', ...read.now(listProjects).map(({ name }) => name)];
    const parents = await read.map(projects, (view, project) => listNamedObjects(view, project).map(parentTuple), 1);
    const wanted = byKey([EVERYBODY, ...parents.flat(), ...(lacksTags ? [] : tags)].filter(isWritable));
    present.tagged.clear();
    for (const { relation, object } of tags) if (relation === 'tag') present.tagged.add(object);
    return {
      added: [...wanted].filter(([key]) => !present.tuples.has(key)).map(([, tuple]) => tuple),
      removed: [...present.tuples].filter(([key]) => !wanted.has(key)).map(([, tuple]) => tuple),
    };
  }

  private async read(client: OpenFgaClient): Promise<Present> {
    const { term } = this.store.log.status();
    return { tuples: byKey((await client.tuples()).filter(isOwn)), tagged: new Set(), atMs: clock.nowMs(), term };
  }

  private warnOfTags(lacksTags: boolean): void {
    if (lacksTags === this.lacksTags) return;
    this.lacksTags = lacksTags;
    if (lacksTags) this.warnings.report({ kind: 'openFgaWithoutTags', message: NO_TAGS });
    else this.warnings.resolve({ kind: 'openFgaWithoutTags' });
  }
}

/** The objects whose tuples a changed row may alter. Undefined: any. */
function changedObjects(view: View, change: Commit['changes'][number]): NamedObject[] | undefined {
  const { table, before, after } = change;
  const row = after ?? before;
  if (table !== 'instances_profiles' && row?.['key'] !== TAGS_KEY) return objectsChangedBy(view, change);
  if (table === 'profiles_config') return undefined;
  const ids = typeof row?.['instance_id'] === 'number' ? [row['instance_id']] : [];
  return listInstanceNamesByIds(view, ids).map(({ project, name }) => ({ type: 'instance', project, name }));
}
