import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { Input } from './described.js';
import { setName } from './set-name.js';
import type { YamlSource, YamlValue } from './yaml-value.js';
import type { ComposeFiles } from './load/files.js';
import { type LoadOptions, loadProject } from './load/project.js';
import type { ComposeServer } from './translate/stack.js';
import { Translation } from './translate/translation.js';

export const isCompose = (root: YamlValue): boolean =>
  root.kind === 'map' && ['services', 'include'].some((key) => root.entries().has(key)) && !root.entries().has('kind');

/** Turns Compose files into networks, volumes and instances. @throws Error that names the file and the line */
export async function readCompose(
  sources: readonly YamlSource[],
  options: LoadOptions,
  files: ComposeFiles,
  server: ComposeServer,
): Promise<Input> {
  const project = loadProject(sources, options, files);
  // A set of an earlier release keeps its name, which can have characters that Compose drops.
  const former = options.name || project.givenName || setName(options.directory.replace(/^.*[/\\]/, '')).toLowerCase();
  if (former === '' || (project.name === '' && options.name === ''))
    throw new Error('The stack has no usable name. Give it one with --set');
  const formerLayout = await server.layoutOf(former);
  const name = formerLayout.own_networks ? options.name || project.name : former;
  const layout = name === former ? formerLayout : await server.layoutOf(name);
  // Documents in the same directory are a different set, which pruning this one must leave alone.
  return { set: STACK_SET_PREFIX + name, described: await new Translation({ ...project, name, layout, server, files }).objects() };
}
