import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { images, imagesNodes, imagesSource } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig } from '../core/config-rows.js';
import { admitFiles } from '../admission/stored-files.js';
import { effectiveProject, getProject } from '../projects/projects.repository.js';
import { refuseWitness } from '../cluster/witnesses.js';
import { chargeImage, dropImageCharge } from './image-charges.repository.js';

/** Numbers of image types in the `type` column: those of instances. */
const TYPES = ['container', 'virtual-machine'] as const;
export type ImageTypeName = (typeof TYPES)[number];

export const imageTypeName = (code: number): ImageTypeName => TYPES[code] ?? 'container';

/** Numbers of protocols in `images_source.protocol`, as Incus has them. */
const PROTOCOLS = ['incus', 'direct', 'simplestreams', 'oci'] as const;
export type ImageProtocol = (typeof PROTOCOLS)[number];

/** Where an image was downloaded from. */
export interface ImageOrigin {
  /** That of a private OCI registry holds the credentials, for updates. Never show it as it is. */
  readonly server: string;
  readonly protocol: ImageProtocol;
  readonly certificate: string;
  readonly alias: string;
}

export interface ImageRecord {
  readonly id: number;
  /** The project that has it: `default` for those that share its images. */
  readonly project: string;
  readonly fingerprint: string;
  readonly filename: string;
  readonly sizeBytes: number;
  readonly public: boolean;
  /** Number of the architecture, as in the `architecture` column. */
  readonly architecture: number;
  readonly type: ImageTypeName;
  /** Undefined: the image does not say. */
  readonly createdAt: string | undefined;
  /** Undefined: never. */
  readonly expiresAt: string | undefined;
  readonly uploadedAt: string;
  /** Undefined: never used. */
  readonly lastUsedAt: string | undefined;
  /** Downloaded for an instance, not because somebody asked for the image. */
  readonly cached: boolean;
  readonly autoUpdate: boolean;
  readonly properties: ConfigMap;
  readonly aliases: readonly { readonly name: string; readonly description: string }[];
  /** Names of the profiles for instances made from it, as the asking project sees them. */
  readonly profiles: readonly string[];
  readonly origin: ImageOrigin | undefined;
  /** Members that have its files. */
  readonly locations: readonly string[];
}

interface Row {
  readonly id: number;
  readonly project: string;
  readonly fingerprint: string;
  readonly filename: string;
  readonly size: number;
  readonly public: number;
  readonly architecture: number;
  readonly type: number;
  readonly creation_date: string | null;
  readonly expiry_date: string | null;
  readonly upload_date: string;
  readonly last_use_date: string | null;
  readonly cached: number;
  readonly auto_update: number;
  readonly properties: string;
  readonly aliases: string;
  readonly profiles: string;
  readonly origin: string | null;
  readonly locations: string;
}

const SELECT = `SELECT i.id, pr.name AS project, i.fingerprint, i.filename, i.size, i.public, i.architecture, i.type, i.creation_date,
  i.expiry_date, i.upload_date, i.last_use_date, i.cached, i.auto_update,
  ${configJson('images_properties', 'image_id', 'i.id')} AS properties,
  (SELECT json_group_array(json_object('name', name, 'description', description))
     FROM (SELECT name, description FROM images_aliases WHERE image_id = i.id ORDER BY id)) AS aliases,
  (SELECT json_group_array(json_object('project', project, 'name', name))
     FROM (SELECT pp.name AS project, p.name AS name FROM images_profiles ip JOIN profiles p ON p.id = ip.profile_id
             JOIN projects pp ON pp.id = p.project_id WHERE ip.image_id = i.id ORDER BY p.id)) AS profiles,
  (SELECT json_object('server', server, 'protocol', protocol, 'certificate', certificate, 'alias', alias)
     FROM images_source WHERE image_id = i.id ORDER BY id LIMIT 1) AS origin,
  (SELECT json_group_array(name) FROM (SELECT n.name FROM images_nodes im JOIN nodes n ON n.id = im.node_id WHERE im.image_id = i.id
     ORDER BY n.id)) AS locations
  FROM images i JOIN projects pr ON pr.id = i.project_id`;

/** @param profileProject Of which project the profiles are shown: an image may have some of several. */
function record(row: Row, profileProject: string): ImageRecord {
  const profiles = JSON.parse(row.profiles) as { readonly project: string; readonly name: string }[];
  const origin =
    row.origin === null ? undefined : (JSON.parse(row.origin) as Omit<ImageOrigin, 'protocol'> & { readonly protocol: number });
  return {
    id: row.id,
    project: row.project,
    fingerprint: row.fingerprint,
    filename: row.filename,
    sizeBytes: row.size,
    public: row.public === 1,
    architecture: row.architecture,
    type: imageTypeName(row.type),
    createdAt: row.creation_date ?? undefined,
    expiresAt: row.expiry_date ?? undefined,
    uploadedAt: row.upload_date,
    lastUsedAt: row.last_use_date ?? undefined,
    cached: row.cached === 1,
    autoUpdate: row.auto_update === 1,
    properties: parseConfig(row.properties),
    aliases: JSON.parse(row.aliases) as ImageRecord['aliases'],
    profiles: profiles.filter((profile) => profile.project === profileProject).map((profile) => profile.name),
    origin: origin === undefined ? undefined : { ...origin, protocol: PROTOCOLS[origin.protocol] ?? 'incus' },
    locations: JSON.parse(row.locations) as string[],
  };
}

export interface ImageScope {
  /** The project that asks. Undefined: all projects. */
  readonly project: string | undefined;
  readonly publicOnly?: boolean;
}

/** @throws Fault `not-found` when the project does not exist. */
export function listImages(view: View, scope: ImageScope): ImageRecord[] {
  const isPublic = scope.publicOnly === true ? 'i.public = 1' : 'TRUE';
  if (scope.project === undefined) {
    const profileProjects = new Map<string, string>();
    const profileProjectOf = (project: string): string => {
      const known = profileProjects.get(project) ?? effectiveProject(view, project, 'profiles');
      profileProjects.set(project, known);
      return known;
    };
    return view
      .all<Row>(`${SELECT} WHERE ${isPublic} ORDER BY i.fingerprint, pr.name`)
      .map((row) => record(row, profileProjectOf(row.project)));
  }
  const profileProject = effectiveProject(view, scope.project, 'profiles');
  const owner = effectiveProject(view, scope.project, 'images');
  return view
    .all<Row>(`${SELECT} WHERE pr.name = ? AND ${isPublic} ORDER BY i.fingerprint`, owner)
    .map((row) => record(row, profileProject));
}

/** As much as lists need that show links only. */
export function listImageFingerprints(view: View, scope: ImageScope): Pick<ImageRecord, 'project' | 'fingerprint' | 'public'>[] {
  const isPublic = scope.publicOnly === true ? 'i.public = 1' : 'TRUE';
  const owner = scope.project === undefined ? undefined : effectiveProject(view, scope.project, 'images');
  return view
    .all<{ project: string; fingerprint: string; public: number }>(
      `SELECT pr.name AS project, i.fingerprint, i.public FROM images i JOIN projects pr ON pr.id = i.project_id
     WHERE ${isPublic} ${owner === undefined ? '' : 'AND pr.name = ?'} ORDER BY i.fingerprint, pr.name`,
      ...(owner === undefined ? [] : [owner]),
    )
    .map((row) => ({ ...row, public: row.public === 1 }));
}

/** `~` sorts after every hexadecimal digit, so the range is the prefix, and the index on fingerprints serves it. */
const PREFIX = 'i.fingerprint >= ? AND i.fingerprint < ?';
const prefixRange = (prefix: string): readonly [string, string] => [prefix.toLowerCase(), `${prefix.toLowerCase()}~`];

/**
 * The image whose fingerprint begins with `prefix`.
 * @throws Fault `not-found`; `invalid` when there are several.
 */
export function getImage(view: View, scope: ImageScope & { readonly project: string }, prefix: string): ImageRecord {
  if (prefix === '') throw invalid('No fingerprint prefix specified for the image');
  const rows = view.all<Row>(
    `${SELECT} WHERE pr.name = ? AND ${PREFIX} ${scope.publicOnly === true ? 'AND i.public = 1' : ''} ORDER BY i.fingerprint LIMIT 2`,
    effectiveProject(view, scope.project, 'images'),
    ...prefixRange(prefix),
  );
  const [found, another] = rows;
  if (found === undefined) throw notFound('Image not found', coded('no-image'));
  if (another !== undefined) throw invalid('More than one image matches');
  return record(found, effectiveProject(view, scope.project, 'profiles'));
}

/** The image with exactly this fingerprint. */
export function findImage(view: View, project: string, fingerprint: string): ImageRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE pr.name = ? AND i.fingerprint = ?`, effectiveProject(view, project, 'images'), fingerprint);
  return row === undefined ? undefined : record(row, effectiveProject(view, project, 'profiles'));
}

/** The images of whatever project whose fingerprint begins with `prefix`, shown as their own projects see them. */
export const findImagesAnywhere = (view: View, prefix: string): ImageRecord[] =>
  prefix === ''
    ? []
    : view
        .all<Row>(`${SELECT} WHERE ${PREFIX} ORDER BY pr.id, i.fingerprint`, ...prefixRange(prefix))
        .map((row) => record(row, effectiveProject(view, row.project, 'profiles')));

/** How many projects have the image. Its files are theirs together. */
export const countImageRecords = (view: View, fingerprint: string): number =>
  view.get<{ count: number }>('SELECT count(*) AS count FROM images WHERE fingerprint = ?', fingerprint)?.count ?? 0;

/** Fingerprints of the images whose files a member keeps. */
export const imageFingerprintsOnMember = (view: View, member: string): string[] =>
  view
    .all<{ fingerprint: string }>(
      `SELECT DISTINCT i.fingerprint FROM images i JOIN images_nodes im ON im.image_id = i.id JOIN nodes n ON n.id = im.node_id WHERE n.name = ?`,
      member,
    )
    .map((row) => row.fingerprint);

/** Names of the members that have an image's files, of whatever project. */
export const membersOfImage = (view: View, fingerprint: string): string[] =>
  view
    .all<{ name: string }>(
      `SELECT DISTINCT n.name FROM images i JOIN images_nodes im ON im.image_id = i.id JOIN nodes n ON n.id = im.node_id WHERE i.fingerprint = ? ORDER BY n.id`,
      fingerprint,
    )
    .map((row) => row.name);

/** A member has the files now: every project's record of the image says so. */
export function recordImageMember(tx: Tx, fingerprint: string, member: string): void {
  const node = tx.get<{ id: number }>('SELECT id FROM nodes WHERE name = ?', member);
  if (node === undefined) throw notFound('Cluster member not found', coded('missing cluster member'));
  refuseWitness(tx, node.id, 'images');
  const missing = tx.all<{ id: number }>(
    'SELECT id FROM images i WHERE fingerprint = ? AND NOT EXISTS (SELECT 1 FROM images_nodes WHERE image_id = i.id AND node_id = ?)',
    fingerprint,
    node.id,
  );
  for (const { id } of missing)
    tx.run('INSERT INTO images_nodes (id, image_id, node_id) VALUES (?, ?, ?)', tx.nextId('images_nodes'), id, node.id);
}

export interface NewImage {
  /** The project that asks: where its images live is found out here. */
  readonly project: string;
  /** Member that has the files. */
  readonly member: string;
  readonly fingerprint: string;
  readonly filename: string;
  readonly sizeBytes: number;
  readonly public: boolean;
  readonly autoUpdate: boolean;
  readonly architecture: number;
  readonly type: ImageTypeName;
  readonly createdAt: string | undefined;
  readonly expiresAt: string | undefined;
  readonly uploadedAt: string;
  readonly properties: ConfigMap;
  /** Undefined: the project's default profile. */
  readonly profiles: readonly string[] | undefined;
  readonly origin?: ImageOrigin | undefined;
  /** Downloaded for an instance: it goes when nobody used it for long. */
  readonly cached?: boolean;
  /** The project whose launch has asked for it. It counts there too, if that project uses the images of `default`. */
  readonly chargedTo?: string | undefined;
  readonly lastUsedAt?: string | undefined;
}

/** @returns The new key. @throws Fault `conflict` when the project has the image; `invalid` for an unknown profile. */
export async function insertImage(tx: Tx, image: NewImage): Promise<number> {
  const owner = getProject(tx, effectiveProject(tx, image.project, 'images'));
  if (findImage(tx, owner.name, image.fingerprint) !== undefined)
    throw conflict('Image with same fingerprint already exists', coded('image-exists'));
  admitFiles(tx, owner.name, image.sizeBytes);
  const charged = image.chargedTo === undefined || image.chargedTo === owner.name ? undefined : getProject(tx, image.chargedTo);
  if (charged !== undefined) admitFiles(tx, charged.name, image.sizeBytes);
  const id = tx.nextId('images');
  await tx.manager.insert(images, {
    id,
    fingerprint: image.fingerprint,
    filename: image.filename,
    size: image.sizeBytes,
    public: image.public ? 1 : 0,
    architecture: image.architecture,
    creation_date: image.createdAt ?? null,
    expiry_date: image.expiresAt ?? null,
    upload_date: image.uploadedAt,
    cached: image.cached === true ? 1 : 0,
    last_use_date: image.lastUsedAt ?? null,
    auto_update: image.autoUpdate ? 1 : 0,
    project_id: owner.id,
    type: TYPES.indexOf(image.type),
  });
  if (charged !== undefined) chargeImage(tx, id, charged.id);
  replaceProperties(tx, id, image.properties);
  replaceProfiles(tx, id, image.project, image.profiles ?? ['default']);
  if (owner.name === 'default') addSharingProfiles(tx, id);
  await addImageMember(tx, id, image.member);
  // Projects share the files, so no member fetches them again for this record.
  for (const member of membersOfImage(tx, image.fingerprint)) recordImageMember(tx, image.fingerprint, member);
  if (image.origin !== undefined) await insertOrigin(tx, id, image.origin);
  return id;
}

async function insertOrigin(tx: Tx, imageId: number, origin: ImageOrigin): Promise<void> {
  const row = { ...origin, protocol: PROTOCOLS.indexOf(origin.protocol) };
  await tx.manager.insert(imagesSource, { id: tx.nextId('images_source'), image_id: imageId, ...row });
}

/** Changes how the source of an image is reached. The URL may hold credentials. */
export function updateImageOrigin(tx: Tx, imageId: number, { server, certificate }: Pick<ImageOrigin, 'server' | 'certificate'>): void {
  tx.run('UPDATE images_source SET server = ?, certificate = ? WHERE image_id = ?', server, certificate, imageId);
}

/** Undefined for a protocol that images have never come by. */
export const imageProtocol = (name: string): ImageProtocol | undefined => PROTOCOLS.find((protocol) => protocol === name);

/**
 * The project's newest image that came from that origin and is kept up to date.
 * @param wanted An empty type is any. The architecture is a number, as in the `architecture` column.
 */
export function cachedImage(
  view: View,
  project: string,
  { server, protocol, certificate, alias }: ImageOrigin,
  { type, architecture }: { readonly type: string; readonly architecture: number },
): ImageRecord | undefined {
  const row = view.get<Row>(
    `${SELECT} JOIN images_source s ON s.image_id = i.id
     WHERE pr.name = ? AND s.server = ? AND s.protocol = ? AND s.certificate = ? AND s.alias = ? AND i.auto_update = 1
       AND i.architecture = ? AND (? OR i.type = ?)
     ORDER BY i.creation_date DESC, i.id LIMIT 1`,
    ...[effectiveProject(view, project, 'images'), server, PROTOCOLS.indexOf(protocol), certificate, alias],
    ...[architecture, type === '' ? 1 : 0, TYPES.findIndex((name) => name === type)],
  );
  return row && record(row, effectiveProject(view, project, 'profiles'));
}

/** Makes a cached image one that somebody asked for, with the description and the origin of that request. */
export async function redescribeImage(
  tx: Tx,
  id: number,
  image: Pick<NewImage, 'filename' | 'architecture' | 'type' | 'createdAt' | 'expiresAt' | 'properties' | 'autoUpdate' | 'origin'>,
): Promise<void> {
  await tx.manager.update(
    images,
    { id },
    {
      filename: image.filename,
      architecture: image.architecture,
      type: TYPES.indexOf(image.type),
      creation_date: image.createdAt ?? null,
      expiry_date: image.expiresAt ?? null,
      auto_update: image.autoUpdate ? 1 : 0,
      cached: 0,
    },
  );
  replaceProperties(tx, id, image.properties);
  dropImageCharge(tx, id);
  tx.run('DELETE FROM images_source WHERE image_id = ?', id);
  if (image.origin !== undefined) await insertOrigin(tx, id, image.origin);
}

/** Those that are to be kept up to date, of all projects. */
export const listAutoUpdatedImages = (view: View): ImageRecord[] =>
  view.all<Row>(`${SELECT} WHERE i.auto_update = 1 ORDER BY i.fingerprint, pr.name`).map((row) => record(row, row.project));

export function moveAliases(tx: Tx, fromId: number, toId: number): void {
  for (const { id } of tx.all<{ id: number }>('SELECT id FROM images_aliases WHERE image_id = ?', fromId))
    tx.run('UPDATE images_aliases SET image_id = ? WHERE id = ?', toId, id);
}

/** One image takes another's place: what refers to the old one by name, and what was said about it, is the new one's. */
export async function inheritImage(tx: Tx, from: ImageRecord, toId: number): Promise<void> {
  moveAliases(tx, from.id, toId);
  const kept = new Set(profilesOf(tx, from.id));
  for (const profile of profilesOf(tx, toId))
    if (!kept.delete(profile)) tx.run('DELETE FROM images_profiles WHERE image_id = ? AND profile_id = ?', toId, profile);
  for (const profile of kept) tx.run('INSERT INTO images_profiles (image_id, profile_id) VALUES (?, ?)', toId, profile);
  await tx.manager.update(images, { id: toId }, { cached: from.cached ? 1 : 0, last_use_date: from.lastUsedAt ?? null });
  if (!from.cached) dropImageCharge(tx, toId);
}

const profilesOf = (view: View, imageId: number): number[] =>
  view
    .all<{ profile: number }>('SELECT profile_id AS profile FROM images_profiles WHERE image_id = ? ORDER BY profile_id', imageId)
    .map((row) => row.profile);

/**
 * Projects that use the default project's images but have profiles of their own expect their own default profile on
 * every image.
 */
function addSharingProfiles(tx: Tx, imageId: number): void {
  tx.run(
    `INSERT OR IGNORE INTO images_profiles (image_id, profile_id)
     SELECT ?, p.id FROM profiles p
       JOIN projects_config images ON images.project_id = p.project_id AND images.key = 'features.images' AND images.value = 'false'
       JOIN projects_config own ON own.project_id = p.project_id AND own.key = 'features.profiles' AND own.value = 'true'
     WHERE p.name = 'default' ORDER BY p.id`,
    imageId,
  );
}

/** Records that a member has the files. */
export async function addImageMember(tx: Tx, imageId: number, member: string): Promise<void> {
  const node = tx.get<{ id: number }>('SELECT id FROM nodes WHERE name = ?', member);
  if (node === undefined) throw notFound('Cluster member not found', coded('missing cluster member'));
  refuseWitness(tx, node.id, 'images');
  await tx.manager.insert(imagesNodes, { id: tx.nextId('images_nodes'), image_id: imageId, node_id: node.id });
}

export interface ImageContent {
  readonly public: boolean;
  readonly autoUpdate: boolean;
  readonly expiresAt: string | undefined;
  readonly properties: ConfigMap;
  readonly filename: string;
  /** As seen by the asking project. Undefined: as they are. */
  readonly profiles: readonly string[] | undefined;
}

/** @param project The project that asks: only the image's profiles of that project change. */
export async function updateImage(tx: Tx, project: string, id: number, content: ImageContent): Promise<void> {
  await tx.manager.update(
    images,
    { id },
    {
      public: content.public ? 1 : 0,
      auto_update: content.autoUpdate ? 1 : 0,
      expiry_date: content.expiresAt ?? null,
      filename: content.filename,
    },
  );
  const properties = Object.fromEntries(Object.entries(content.properties).filter(([, value]) => value !== ''));
  replaceProperties(tx, id, properties);
  if (content.profiles !== undefined) replaceProfiles(tx, id, project, content.profiles);
}

/** Makes the rows match, touching only what differs: every changed row goes over the log. */
function replaceProperties(tx: Tx, id: number, properties: ConfigMap): void {
  const wanted = new Map(Object.entries(properties));
  for (const row of tx.all<{ id: number; key: string; value: string }>(
    'SELECT id, key, value FROM images_properties WHERE image_id = ?',
    id,
  )) {
    const value = wanted.get(row.key);
    if (value === undefined) tx.run('DELETE FROM images_properties WHERE id = ?', row.id);
    else if (value !== row.value) tx.run('UPDATE images_properties SET value = ? WHERE id = ?', value, row.id);
    wanted.delete(row.key);
  }
  for (const [key, value] of wanted) {
    tx.run(
      'INSERT INTO images_properties (id, image_id, type, key, value) VALUES (?, ?, 0, ?, ?)',
      tx.nextId('images_properties'),
      id,
      key,
      value,
    );
  }
}

function replaceProfiles(tx: Tx, id: number, project: string, names: readonly string[]): void {
  const owner = effectiveProject(tx, project, 'profiles');
  const wanted = new Set(names.map((name) => profileId(tx, owner, name)));
  const current = tx.all<{ profile_id: number }>(
    `SELECT ip.profile_id FROM images_profiles ip JOIN profiles p ON p.id = ip.profile_id JOIN projects pr ON pr.id = p.project_id
     WHERE ip.image_id = ? AND pr.name = ?`,
    id,
    owner,
  );
  for (const { profile_id: profile } of current) {
    if (!wanted.delete(profile)) tx.run('DELETE FROM images_profiles WHERE image_id = ? AND profile_id = ?', id, profile);
  }
  for (const profile of wanted) tx.run('INSERT INTO images_profiles (image_id, profile_id) VALUES (?, ?)', id, profile);
}

function profileId(view: View, project: string, name: string): number {
  const row = view.get<{ id: number }>(
    'SELECT p.id FROM profiles p JOIN projects pr ON pr.id = p.project_id WHERE pr.name = ? AND p.name = ?',
    project,
    name,
  );
  if (row === undefined) throw invalid(`Profile '${name}' doesn't exist`);
  return row.id;
}

export async function deleteImage(tx: Tx, id: number): Promise<void> {
  await tx.manager.delete(images, { id });
}

/** Records the use of an image, for the expiry of cached ones. A deleted image is ignored. */
export async function touchImage(tx: Tx, project: string, fingerprint: string, usedAt: string): Promise<void> {
  const image = findImage(tx, project, fingerprint);
  if (image !== undefined) await tx.manager.update(images, { id: image.id }, { last_use_date: usedAt });
}
