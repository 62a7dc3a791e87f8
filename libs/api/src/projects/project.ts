/** `/1.0/projects`. Fields are in the order of the contract. */

import type { ConfigMap } from '../values/config-map.js';

export interface ProjectsPost extends ProjectPut {
  name: string;
}

export interface ProjectPost {
  name: string;
}

export interface ProjectPut {
  config: ConfigMap;
  description: string;
}

export interface Project extends ProjectPut {
  name: string;
  used_by: string[];
}

export interface ProjectState {
  resources: Record<string, ProjectStateResource>;
}

/** Usage against limit; -1 is unlimited. Capitalised in the contract. */
export interface ProjectStateResource {
  Limit: number;
  Usage: number;
}
