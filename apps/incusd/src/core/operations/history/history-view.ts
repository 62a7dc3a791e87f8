import type { EndedOperation } from '@incus/api/server/operation.js';
import type { Caller } from '../../access/caller.js';
import { ownerNameOf } from '../../access/operation-rights.js';
import { controls, type Guarded, isShown } from '../operation-access.js';
import type { HistoryEntry } from './history-entry.js';
import { isSameHolder, type NameHolder } from './name-holder.js';

/** The history as one caller sees it during one request. */
export class HistoryView {
  /** A decision may run a scriptlet, and thousands of entries share a few. */
  private readonly decisions = new Map<string, { readonly isShown: boolean; readonly controls: boolean }>();

  /** @param projects The names of today's projects in `cluster`, by their keys. @param holder Of the caller's name. */
  constructor(
    private readonly caller: Caller,
    private readonly cluster: string,
    private readonly projects: ReadonlyMap<number, string>,
    private readonly holder: NameHolder,
  ) {}

  /** Whether it belongs in the list of the caller's project. A deleted project's operations are in the list of all projects only. */
  isInScope(entry: HistoryEntry): boolean {
    const project = this.projectNow(entry);
    return this.caller.allProjects || project === '' || project === this.caller.project;
  }

  /** @returns Undefined if the caller must not see it. */
  render(entry: HistoryEntry): EndedOperation | undefined {
    const { requestor } = entry;
    const project = this.projectNow(entry);
    // No project gives access to the operations of a deleted one, as to those of the server itself.
    const guarded = {
      owner: requestor && isSameHolder(this.holder, entry.holder, entry.operation.created_at) ? ownerNameOf({ requestor }) : undefined,
      project: project ?? '',
      isConfidential: entry.isConfidential === true,
    };
    const decision = this.decide(guarded);
    if (!decision.isShown) return undefined;
    return {
      ...entry.operation,
      x_project: project ?? entry.project.name,
      x_requestor: decision.controls ? (requestor ?? null) : null,
      x_interrupted: entry.isInterrupted === true,
    };
  }

  private decide(guarded: Guarded): { readonly isShown: boolean; readonly controls: boolean } {
    const key = JSON.stringify(guarded);
    const decision = this.decisions.get(key) ?? { isShown: isShown(this.caller, guarded), controls: controls(this.caller, guarded) };
    this.decisions.set(key, decision);
    return decision;
  }

  /** @returns Undefined for a project that was deleted, or was in the database that this server had before it joined or left a cluster. */
  private projectNow({ project: { name, id, cluster } }: HistoryEntry): string | undefined {
    if (name === '') return '';
    if (cluster !== this.cluster || id === undefined) return undefined;
    return this.projects.get(id);
  }
}
