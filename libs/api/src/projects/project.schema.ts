import { type Shape, configMap, patch, struct, text } from '../values/go-json.schema.js';
import type { ProjectPost, ProjectPut, ProjectsPost } from './project.js';

const projectPutFields = {
  config: configMap,
  description: text,
} satisfies Shape<ProjectPut>;

const projectsPostFields = {
  ...projectPutFields,
  name: text,
} satisfies Shape<ProjectsPost>;

const projectPostFields = {
  name: text,
} satisfies Shape<ProjectPost>;

export const ProjectsPostSchema = struct<ProjectsPost>(projectsPostFields);
export const ProjectPostSchema = struct<ProjectPost>(projectPostFields);
export const ProjectPutSchema = struct<ProjectPut>(projectPutFields);
export const ProjectPutPatchSchema = patch<ProjectPut>(projectPutFields);
