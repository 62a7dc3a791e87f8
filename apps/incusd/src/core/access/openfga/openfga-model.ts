/**
 * The authorization model of Incus, for stores that do not have it. A relation is the union of its words: `direct` for people and
 * groups that are named, `X` for another relation of the object, `X<-parent` for a relation of the server or project it belongs to.
 */
type Relations = Readonly<Record<string, string>>;

const ofProject: Relations = {
  project: 'project',
  can_edit: 'direct operator<-project',
  can_view: 'direct can_edit viewer<-project',
};
const ofServer: Relations = { server: 'server', can_edit: 'direct admin<-server', can_view: 'viewer<-server' };
const all = (names: readonly string[], words: string): Relations => Object.fromEntries(names.map((name) => [name, words]));

const TYPES: Readonly<Record<string, Relations>> = {
  user: {},
  group: { member: 'user' },
  server: {
    admin: 'direct',
    operator: 'direct admin',
    user: 'direct operator',
    viewer: 'direct user',
    authenticated: 'everybody',
    ...all(
      ['can_create_certificates', 'can_create_network_integrations', 'can_create_projects', 'can_create_storage_pools'],
      'direct admin',
    ),
    ...all(['can_override_cluster_target_restriction', 'can_view_privileged_events'], 'direct admin'),
    ...all(['can_view', 'can_view_metrics', 'can_view_resources'], 'authenticated'),
    can_edit: 'admin',
    can_view_sensitive: 'direct viewer',
  },
  certificate: ofServer,
  network_integration: ofServer,
  storage_pool: { ...ofServer, can_view: 'authenticated<-server' },
  project: {
    server: 'server',
    admin: 'direct admin<-server',
    operator: 'direct admin operator<-server',
    user: 'direct operator user<-server',
    viewer: 'direct user viewer<-server',
    ...all(['can_create_image_aliases', 'can_create_images', 'can_create_instances', 'can_create_network_acls'], 'direct operator'),
    ...all(['can_create_network_address_sets', 'can_create_network_zones', 'can_create_networks'], 'direct operator'),
    ...all(['can_create_profiles', 'can_create_storage_buckets', 'can_create_storage_volumes'], 'direct operator'),
    ...all(['can_view_events', 'can_view_operations'], 'direct user'),
    can_edit: 'admin',
    can_view: 'viewer',
  },
  image: ofProject,
  image_alias: ofProject,
  instance: {
    project: 'project',
    tag: 'security_tag',
    admin: 'direct admin<-project',
    operator: 'direct admin operator<-project',
    user: 'direct operator user<-project',
    viewer: 'direct user viewer<-project',
    ...all(['can_access_console', 'can_access_files', 'can_exec'], 'direct user'),
    ...all(['can_connect_nbd', 'can_connect_sftp', 'can_connect_tcp'], 'direct user'),
    ...all(['can_manage_backups', 'can_manage_snapshots', 'can_update_state'], 'direct operator'),
    can_edit: 'operator',
    can_view: 'viewer',
  },
  network: ofProject,
  network_acl: ofProject,
  network_address_set: ofProject,
  network_zone: ofProject,
  profile: ofProject,
  security_tag: { server: 'server' },
  storage_bucket: ofProject,
  storage_volume: {
    ...ofProject,
    ...all(['can_access_files', 'can_connect_nbd', 'can_connect_sftp', 'can_manage_backups', 'can_manage_snapshots'], 'direct can_edit'),
  },
};

/** Who can be named in a relation, by the word for it. */
const NAMED: Readonly<Record<string, readonly object[]>> = {
  direct: [{ type: 'user' }, { type: 'group', relation: 'member' }],
  everybody: [{ type: 'user', wildcard: {} }],
  user: [{ type: 'user' }],
  server: [{ type: 'server' }],
  project: [{ type: 'project' }],
  security_tag: [{ type: 'security_tag' }],
};

interface TypeDefinition {
  readonly type: string;
  readonly relations?: Readonly<Record<string, unknown>>;
}

export interface AuthorizationModel {
  readonly schema_version: string;
  readonly type_definitions: readonly TypeDefinition[];
}

/** A relation of the type has precedence over a kind of object with the same name, such as `user`. */
const isNamed = (word: string, relations: Relations, name: string): boolean =>
  word in NAMED && (word === name || relations[word] === undefined);

function rewrite(word: string, isDirect: boolean): object {
  if (isDirect) return { this: {} };
  const [relation, parent] = word.split('<-');
  if (parent === undefined) return { computedUserset: { relation } };
  return { tupleToUserset: { tupleset: { relation: parent }, computedUserset: { relation } } };
}

function definitionOf(type: string, relations: Relations): TypeDefinition {
  const entries = Object.entries(relations).map(([name, text]) => {
    const words = text.split(' ');
    const child = words.map((word) => rewrite(word, isNamed(word, relations, name)));
    const named = words.flatMap((word) => (isNamed(word, relations, name) ? (NAMED[word] ?? []) : []));
    return { name, rule: child.length === 1 ? child[0] : { union: { child } }, named };
  });
  if (entries.length === 0) return { type };
  const metadata = { relations: Object.fromEntries(entries.map(({ name, named }) => [name, { directly_related_user_types: named }])) };
  return { type, relations: Object.fromEntries(entries.map(({ name, rule }) => [name, rule])), ...{ metadata } };
}

export const INCUS_MODEL: AuthorizationModel = {
  schema_version: '1.1',
  type_definitions: Object.entries(TYPES).map(([type, relations]) => definitionOf(type, relations)),
};

/**
 * Whether a store's model answers everything that is asked of it. It may have more.
 * @param withTags Whether it must have security tags too. An operator's own model is never replaced for their sake.
 */
export const isComplete = (model: AuthorizationModel, withTags: boolean): boolean =>
  INCUS_MODEL.type_definitions.every(({ type, relations = {} }) => {
    if (type === 'security_tag' && !withTags) return true;
    const found = model.type_definitions.find((definition) => definition.type === type);
    const names = Object.keys(relations).filter((name) => withTags || name !== 'tag');
    return found !== undefined && names.every((name) => found.relations?.[name] !== undefined);
  });
