import { type ApplyMessage, type ApplyName, applyTitle } from '@incus/api/server/apply.js';
import { ROLLBACK_KEY } from '@incus/api/server/stack-rollback-key.js';
import type { Kept, StackRecord } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { RollbackChoice } from './rollback-choice.js';
import { rollbackCommand } from './rollback-report.js';

interface Choice extends RollbackChoice {
  readonly volumes: readonly Kept[];
  readonly hostPaths: readonly string[];
}

/** Tells the reader of a plan what a failure does to the data. @param updated The service that gets the notes about the whole stack. */
export function choiceNotes(stack: Pick<StackRecord, 'project' | 'name'>, updated: ApplyName, choice: Choice): ApplyMessage[] {
  const { keeps = { volumes: [], sources: [] }, volumes, hostPaths, waiting, gate } = choice;
  const titlesOf = (isKept: boolean): string =>
    [
      ...volumes.filter(({ id }) => keeps.volumes.includes(id) === isKept).map(applyTitle),
      ...hostPaths.filter((source) => keeps.sources.includes(source) === isKept).map((source) => `host path ${source}`),
    ].join(', ');
  const restored = titlesOf(false);
  const kept = titlesOf(true);
  const messages = [
    restored &&
      `If the update fails, the rollback restores ${restored}. What was written during the update is then only in the copy rolled-back-DATE-TIME-ID. ${ROLLBACK_KEY}=keep on a service keeps its data`,
    kept &&
      `If the update fails, the rollback keeps all writes to ${kept}, until you run "${rollbackCommand(stack)}". ${ROLLBACK_KEY}=restore on a service restores its data at once`,
    gate === undefined
      ? restored && 'Routes and ports stay open during the update, so a rollback also takes back writes that clients were told are stored'
      : `Until the update has ended, the routes, ports and forwards of ${gate.names.join(', ')} take no requests, so that no confirmed write is taken back. Clients wait, at a route for up to 20 s`,
  ];
  const stop = `It stops until the changed services work, so that it confirms no write that a rollback discards. ${ROLLBACK_KEY}=keep prevents that`;
  const open =
    'Its routes stay open, because a health check or a service that depends on it names them. A rollback takes back what clients write through them';
  return [
    ...messages.filter((message) => message !== '').map((message) => ({ ...updated, message })),
    ...waiting.map((name) => ({ ...updated, name, message: stop })),
    ...(gate?.withOpenRoutes ?? []).map((name) => ({ ...updated, name, message: open })),
  ];
}
