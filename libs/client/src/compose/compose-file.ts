import { protectionOf } from './translate/protection.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { Input } from './described.js';
import { setName } from './set-name.js';
import { type YamlSource, yamlSources, YamlValue } from './yaml-value.js';
import type { ComposeFiles } from './load/files.js';
import { type LoadOptions, loadProject } from './load/project.js';
import type { ComposeServer, Conversion } from './translate/stack.js';
import { jobPathsOf } from './translate/job-paths.js';
import { Translation } from './translate/translation.js';
import { SourceRecorder } from './source-recorder.js';
import type { StoredFiles } from './stored-files.js';

export const isCompose = (root: YamlValue): boolean =>
  root.kind === 'map' && ['services', 'include'].some((key) => root.entries().has(key)) && !root.entries().has('kind');

/** Turns Compose files into networks, volumes and instances. @throws Error that names the file and the line */
export async function readCompose(
  sources: readonly YamlSource[],
  options: LoadOptions,
  given: ComposeFiles,
  server: ComposeServer,
  conversion?: Conversion,
): Promise<Input> {
  const files = new SourceRecorder(given);
  const project = loadProject(sources, options, files);
  // A set of an earlier release keeps its name, which can have characters that Compose drops.
  const former = options.name || project.givenName || setName(options.directory.replace(/^.*[/\\]/, '')).toLowerCase();
  if (former === '' || (project.name === '' && options.name === ''))
    throw new Error('The stack has no usable name. Give it one with --stack');
  const formerLayout = await server.layoutOf(former);
  const usual = options.name || project.name;
  const usualLayout = usual === former ? formerLayout : await server.layoutOf(usual);
  const isFormer = !formerLayout.own_networks && (formerLayout.exists === true || usualLayout.exists !== true);
  const name = isFormer ? former : usual;
  const layout = isFormer ? formerLayout : usualLayout;
  const stack = { ...project, name, directory: options.directory, conversion, layout, server, files };
  const described = await new Translation(stack).objects();
  const jobPaths = jobPathsOf(stack);
  const source = files.sourceOf(sources, options, project.usedVariables ?? new Set(), server.isLocal);
  // Documents in the same directory are a different set, which pruning this one must leave alone.
  return {
    set: STACK_SET_PREFIX + name,
    isNamedAfterDirectory: project.givenName === '',
    described,
    source: jobPaths.length === 0 ? source : { ...source, job_paths: jobPaths },
    protection: protectionOf(project.root, name),
    model: project.root,
    mayBuild: given.trees !== undefined,
  };
}

/** Translates files as the client that stored them did. @throws Error that names the file and the line */
export async function readStoredCompose(
  name: string,
  files: StoredFiles,
  server: ComposeServer,
  conversion?: Conversion,
  services: readonly string[] = [],
): Promise<Input> {
  const { compose, directory, profiles, environment_files: environmentFiles, on_server: isLocal } = files.source;
  const sources = compose.flatMap((file) => yamlSources(file.name, file.text));
  if (!sources.some((source) => isCompose(YamlValue.of(source)))) throw new Error('This is not a Compose file: it has no "services"');
  return readCompose(sources, { directory, name, profiles, environmentFiles, services }, files, { ...server, isLocal }, conversion);
}
