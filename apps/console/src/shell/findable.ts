import { useQueries } from '@tanstack/react-query';
import { useMemo } from 'react';
import type { Image } from '@incus/api/images/image.js';
import type { EntityPath } from '@incus/api/server/entity-paths.generated.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { client } from '../api/client.js';
import { useInstanceSummaries } from '../api/instance-summaries.js';
import { useApi } from '../api/queries.js';
import { type May, type Session, useMay, useProjectUrl, useSession } from '../api/session.js';
import { entityOf } from '../text/entities.js';
import { capitalised, typeName } from '../text/format.js';
import { TOPICS } from '../text/topics.js';
import { type Destination, useNavigation } from './navigation.js';
import { usePoolNames } from '../api/volumes.js';

export interface Found {
  readonly kind: string;
  readonly name: string;
  readonly to: string;
  /** If it is not the current one. */
  readonly project?: string | undefined;
  /** More text by which it is found. */
  readonly also?: string;
  /** The everyday words for a page. */
  readonly words?: string;
  /** It is listed only after the user has typed something. */
  readonly isTab?: boolean;
}

interface Scope {
  readonly server: Session['server'];
  readonly may: May;
  readonly inProject: (url: string) => string;
  readonly pools: readonly string[];
}

/** Kinds that are found by the object that they belong to. */
type Part = `${string}/*/${string}`;

const ofAdministrators =
  (url: string) =>
  ({ may }: Scope) =>
    may('server', 'can_edit') ? [url] : [];

/** The URLs that list each kind of object, or why there are none. A new kind in the API does not compile until it is here. */
const LISTS: Readonly<
  Record<Exclude<EntityPath, Part>, ((scope: Scope) => readonly string[]) | 'read below' | 'has no page' | 'has no name'>
> = {
  'instances/*': 'read below',
  'images/*': 'read below',
  'images/aliases/*': 'read below',
  'storage-pools/*': ({ server, pools, inProject }) => [
    '/1.0/storage-pools',
    ...pools.map((pool) => inProject(path`/1.0/storage-pools/${pool}/volumes/custom`)),
    ...(server.api_extensions.includes('storage_buckets') ? pools.map((pool) => inProject(path`/1.0/storage-pools/${pool}/buckets`)) : []),
  ],
  'x-stacks/*': ({ inProject }) => [inProject('/1.0/x-stacks')],
  'projects/*': () => ['/1.0/projects'],
  'profiles/*': ({ inProject }) => [inProject('/1.0/profiles')],
  'networks/*': ({ inProject }) => [inProject('/1.0/networks')],
  'network-acls/*': ({ inProject }) => [inProject('/1.0/network-acls')],
  'cluster/members/*': ({ server }) => (server.environment.server_clustered ? ['/1.0/cluster/members'] : []),
  'x-backup-repositories/*': ofAdministrators('/1.0/x-backup-repositories'),
  'x-auth/groups/*': ofAdministrators('/1.0/x-auth/groups'),
  'x-auth/tokens/*': ofAdministrators('/1.0/x-auth/tokens'),
  'x-notification-targets/*': ofAdministrators('/1.0/x-notification-targets'),
  'cluster/groups/*': 'has no page',
  'network-address-sets/*': 'has no page',
  'network-integrations/*': 'has no page',
  'network-zones/*': 'has no page',
  'x-shares/*': 'has no page',
  'certificates/*': 'has no name',
  'x-route-certificates/*': 'has no name',
  'x-auth/logins/*': 'has no name',
  'x-auth/passkeys/*': 'has no name',
  'operations/*': 'has no name',
  'warnings/*': 'has no name',
};

/** A page of the side bar, and its tabs. */
function withTabs({ title: name, to }: Destination, may: May): Found[] {
  const words = TOPICS.find((topic) => topic.to === to)?.words ?? '';
  const tabs = TOPICS.filter((topic) => topic.to.startsWith(`${to}/`) && (!topic.isForAdministrators || may('server', 'can_edit')));
  return [
    { kind: 'Page', name, to, words },
    ...tabs.map((tab) => ({ kind: 'Page', name: tab.title ?? name, to: tab.to, words: tab.words, isTab: true })),
  ];
}

/** The pages, the instances of all projects, and the other objects of the current project and the server. */
export function useFindable(): readonly Found[] {
  const { project, server } = useSession();
  const [may, inProject] = [useMay(), useProjectUrl()];
  const pages = useNavigation().flatMap(([, destinations]) => destinations.flatMap((page) => withTabs(page, may)));
  const instances = useInstanceSummaries(undefined).data;
  const images = useApi<Image[]>(inProject('/1.0/images', { recursion: 1 })).data ?? [];
  const pools = usePoolNames() ?? [];
  const lists = Object.values(LISTS).flatMap((list) => (typeof list === 'string' ? [] : list({ server, may, inProject, pools })));
  const urls = useQueries({
    queries: lists.map((url) => ({ queryKey: ['api', url], queryFn: () => client.get<string[]>(url), meta: { refresh: 'events' } })),
    combine: (results) => results.flatMap(({ data }) => data?.value ?? []),
  });
  const ofInstances = useMemo(
    () =>
      (instances ?? []).map((one) => ({
        kind: typeName(one.type),
        name: one.name,
        to: appendQuery(path`/instances/${one.name}`, { project: one.project }),
        project: one.project === project ? undefined : one.project,
        also: `instance ${one.description}`,
      })),
    [instances, project],
  );
  const ofUrl = (url: string): Found[] => {
    const { kind, name, page } = entityOf(url);
    // These URLs name the project that owns the object, which may be `default` for one that the current project inherits.
    const to = page?.replace(/project=[^&]*/, `project=${encodeURIComponent(project)}`);
    return to === undefined ? [] : [{ kind: capitalised(kind), name, to }];
  };
  return [
    ...(may('project', 'can_create_instances')
      ? [{ kind: 'Action', name: 'Create instance', to: '/create-instance', also: 'launch new' }]
      : []),
    ...pages,
    ...ofInstances,
    ...[...new Set(urls)].flatMap(ofUrl),
    ...images.map(({ fingerprint, aliases, properties }) => ({
      kind: 'Image',
      name: aliases[0]?.name ?? properties['description'] ?? fingerprint.slice(0, 12),
      to: path`/images/${fingerprint}`,
      also: `${fingerprint} ${aliases.map(({ name }) => name).join(' ')}`,
    })),
  ];
}
