import type { ApplyPlan, ApplyPost } from '@incus/api/server/apply.js';
import { appendQuery, type Query } from '@incus/client/calls.js';
import { isCompose, readCompose } from '@incus/client/compose/compose-file.js';
import { errorsText } from '@incus/client/compose/described.js';
import { readComposeServer, registrySource } from '@incus/client/compose/server-facts.js';
import { yamlSources, YamlValue } from '@incus/client/compose/yaml-value.js';
import { client } from '../../api/client.js';
import type { Session } from '../../api/session.js';
import { BrowserFiles, DIRECTORY, ENVIRONMENT_FILE } from './browser-files.js';
import { composeOf, type Draft } from './draft.js';
import { sha256 } from './sha256.js';

export interface Planned {
  /** The Compose file, also for an app from the form. */
  readonly text: string;
  readonly post: ApplyPost;
  readonly plan: ApplyPlan;
  readonly warnings: readonly string[];
}

export function filesOf({ variables, files, source }: Draft): BrowserFiles {
  const environment = variables.trim() === '' ? [] : [[ENVIRONMENT_FILE, new TextEncoder().encode(variables)] as const];
  return new BrowserFiles(new Map(source === 'compose' ? [...files, ...environment] : []));
}

/** Translates the draft as `incus apply` does, and asks the server for its plan. @throws Error that names the line */
export async function planOf(draft: Draft, files: BrowserFiles, prune: boolean, { project, server }: Session): Promise<Planned> {
  const read = async <T>(url: string, query: Query = {}): Promise<T> => (await client.get<T>(url, { query: { ...query, project } })).value;
  const facts = await readComposeServer(read, {
    ...{ project, hasStacks: true, isClustered: server.environment.server_clustered, isLocal: false, sha256 },
    sourceOf: async (reference) => registrySource(reference),
  });
  const { name } = draft;
  // Without networks of its own, a stack's instances are named as its services.
  const text = draft.source === 'compose' ? draft.compose : composeOf(draft.form, (await facts.layoutOf(name)).own_networks ? 'app' : name);
  const sources = yamlSources('compose.yaml', text);
  if (!sources.some((source) => isCompose(YamlValue.of(source)))) throw new Error('This is not a Compose file: it has no "services"');
  const { set, described } = await readCompose(sources, { directory: DIRECTORY, name, profiles: [], environmentFiles: [] }, files, facts);
  const post: ApplyPost = { set, prune, merge: true, objects: described.map(({ object }) => object) };
  const url = appendQuery('/1.0/x-plans/apply', { project });
  const plan = (await client.call<ApplyPlan>('POST', url, { body: { ...post, prepares: true } })).envelope.metadata;
  if (plan.errors.length > 0) throw new Error(errorsText(plan.errors, described));
  return { text, post, plan, warnings: [...files.warnings] };
}
