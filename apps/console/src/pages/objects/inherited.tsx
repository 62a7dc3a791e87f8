import type { ReactNode } from 'react';
import type { Project } from '@incus/api/projects/project.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay, useSession } from '../../api/session.js';
import { Notice } from '../../ui/notice.js';

/** What a project has of its own if `features.NAME` is true, and otherwise shares with the project `default`. */
export const FEATURES = {
  images: 'images',
  profiles: 'profiles',
  'storage.volumes': 'custom volumes',
  networks: 'networks and ACLs',
  'networks.zones': 'DNS zones',
} as const;

export type Feature = keyof typeof FEATURES;

export const hasFeature = ({ config }: Project, feature: Feature): boolean => isTrue(config[`features.${feature}`]);

/** The current project. Undefined for `default`, and while it is not known. */
export function useOtherProject(): Project | undefined {
  const { project } = useSession();
  const canView = useMay()('project', 'can_view');
  return useApi<Project>(project !== 'default' && canView ? path`/1.0/projects/${project}` : undefined).data;
}

/** Says so if the current project inherits these objects. */
export function Inherited({ feature }: { readonly feature: Feature }): ReactNode {
  const project = useOtherProject();
  if (project === undefined || hasFeature(project, feature)) return null;
  return (
    <Notice>
      {project.name} uses the {FEATURES[feature]} of the project default. A change applies to all projects that share them.
    </Notice>
  );
}
