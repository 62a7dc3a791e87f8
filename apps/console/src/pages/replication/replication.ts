import type { UseQueryResult } from '@tanstack/react-query';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import type { Server } from '@incus/api/server/server.js';
import { appendQuery, path } from '@incus/client/calls.js';
import type { InstanceName } from '../../api/instance-summaries.js';
import { useApi } from '../../api/queries.js';

/** The update of a copy causes no event. */
export const POLLED = { everyMs: 5000 };

export const hasReplication = ({ environment }: Server): boolean => environment.server_clustered;

export const replicationUrl = ({ project, name }: InstanceName, rest = ''): string =>
  appendQuery(`${path`/1.0/x-replication/${name}`}${rest}`, { project });

export const useReplication = (instance: InstanceName): UseQueryResult<InstanceReplication> => useApi(replicationUrl(instance), POLLED);
