import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import type { ApplyPlan, ApplyPost } from '@incus/api/server/apply.js';
import { appendQuery, type Query } from '@incus/client/calls.js';
import { readStoredCompose } from '@incus/client/compose/compose-file.js';
import { type Described, planFault } from '@incus/client/compose/described.js';
import { readComposeServer, registrySource } from '@incus/client/compose/server-facts.js';
import { EMPTY_SOURCE, StoredFiles } from '@incus/client/compose/stored-files.js';
import { isStorable, type StackSource } from '@incus/api/server/stack-source.js';
import { needsOffers, offerTexts } from '@incus/client/compose/offer-texts.js';
import { withOffersAccepted } from '@incus/client/compose/translate/routes/service-routes.js';
import { client } from '../../api/client.js';
import type { Session } from '../../api/session.js';
import { composeOf, type Draft } from './draft.js';
import { sha256 } from './sha256.js';

export interface Planned {
  /** The Compose file, also for a stack from the form. */
  readonly text: string;
  readonly source: StackSource | null;
  readonly post: ApplyPost;
  readonly plan: ApplyPlan;
  /** What the file asks for after the apply. */
  readonly protection: ProtectionPost | undefined;
  readonly warnings: readonly string[];
  /** Routes that the plan has only after {@link withOffers}. */
  readonly offers: readonly string[];
  /** The file publishes ports that the proxy has. The plan is that with the offers, and cannot be deployed before they are accepted. */
  readonly needsOffers?: boolean;
  readonly withOffers: () => Promise<Planned>;
}

/** Translates the draft as `incus apply` does, and asks the server for its plan. @throws Error that names the line */
export async function planOf(
  draft: Draft,
  prune: boolean,
  { project, server }: Session,
  onMissing: (paths: string[]) => void,
): Promise<Planned> {
  const read = async <T>(url: string, query: Query = {}): Promise<T> => (await client.get<T>(url, { query: { ...query, project } })).value;
  const facts = await readComposeServer(read, {
    ...{ project, isClustered: server.environment.server_clustered, isLocal: false, sha256 },
    sourceOf: async (reference) => registrySource(reference),
  });
  const { name } = draft;
  // Without networks of its own, a stack's instances are named as its services.
  const service = (await facts.layoutOf(name)).own_networks ? 'app' : name;
  const files = new StoredFiles(
    draft.source === 'compose'
      ? draft.files
      : { ...EMPTY_SOURCE, compose: [{ name: 'compose.yaml', text: composeOf(draft.form, service) }] },
  );
  const { set, described, source, protection } = await readStoredCompose(name, files, facts).finally(() => onMissing([...files.missing]));
  const isKept = source !== undefined && isStorable(source);
  if (!isKept) files.warn('The server cannot keep these files. Save a copy, to edit the stack later');
  const text = files.source.compose.map((file) => file.text).join('\n---\n');
  const url = appendQuery('/1.0/x-plans/apply', { project });
  const planFor = async (chosen: readonly Described[]): Promise<Planned> => {
    const post: ApplyPost = { set, prune, merge: true, objects: chosen.map(({ object }) => object) };
    const plan = (await client.call<ApplyPlan>('POST', url, { body: { ...post, prepares: true } })).envelope.metadata;
    if (plan.errors.length > 0) throw planFault(plan.errors, chosen);
    const withOffers = (): Promise<Planned> => planFor(chosen.map(withOffersAccepted));
    return {
      text,
      source: isKept ? source : null,
      post,
      plan,
      protection,
      warnings: [...files.warnings],
      offers: chosen.flatMap(offerTexts),
      withOffers,
    };
  };
  if (!described.some(needsOffers)) return planFor(described);
  const accepted = await planFor(described.map(withOffersAccepted));
  return { ...accepted, offers: described.flatMap(offerTexts), needsOffers: true, withOffers: async () => accepted };
}
