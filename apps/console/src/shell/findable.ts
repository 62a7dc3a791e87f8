import { useQueries } from '@tanstack/react-query';
import { useMemo } from 'react';
import type { Image } from '@incus/api/images/image.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { client } from '../api/client.js';
import { useInstanceSummaries } from '../api/instance-summaries.js';
import { useApi } from '../api/queries.js';
import { useMay, useProjectUrl, useSession } from '../api/session.js';
import { entityOf } from '../text/entities.js';
import { capitalised, typeName } from '../text/format.js';
import { useNavigation } from './navigation.js';

export interface Found {
  readonly kind: string;
  readonly name: string;
  readonly to: string;
  /** If it is not the current one. */
  readonly project?: string | undefined;
  /** More text by which it is found. */
  readonly also?: string;
}

/** The pages, the instances of all projects, and the other objects of the current project and the server. */
export function useFindable(): readonly Found[] {
  const { project, server } = useSession();
  const [may, inProject] = [useMay(), useProjectUrl()];
  const pages = useNavigation().flatMap(([, destinations]) => destinations.map(({ title, to }) => ({ kind: 'Page', name: title, to })));
  const instances = useInstanceSummaries(undefined).data;
  const images = useApi<Image[]>(inProject('/1.0/images', { recursion: 1 })).data ?? [];
  const pools = useApi<string[]>('/1.0/storage-pools').data ?? [];
  const lists = [
    '/1.0/projects',
    ...['/1.0/profiles', '/1.0/networks', '/1.0/network-acls'].map((url) => inProject(url)),
    ...pools.map((url) => inProject(path`/1.0/storage-pools/${entityOf(url).name}/volumes/custom`)),
    ...(server.environment.server_clustered ? ['/1.0/cluster/members'] : []),
    ...(may('server', 'can_edit') ? ['/1.0/x-auth/groups', '/1.0/x-auth/tokens'] : []),
  ];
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
    ...[...new Set([...pools, ...urls])].flatMap(ofUrl),
    ...images.map(({ fingerprint, aliases, properties }) => ({
      kind: 'Image',
      name: aliases[0]?.name ?? properties['description'] ?? fingerprint.slice(0, 12),
      to: path`/images/${fingerprint}`,
      also: `${fingerprint} ${aliases.map(({ name }) => name).join(' ')}`,
    })),
  ];
}
