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
  const { keeps = { volumes: [], sources: [] }, volumes, hostPaths, waiting, restarting, gate, gateObstacle } = choice;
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
      `If the update fails, the rollback keeps all writes to ${kept}, until you run "${rollbackCommand(stack)}"${gateObstacle ? '' : `. ${ROLLBACK_KEY}=restore on a service restores its data at once`}`,
    gateObstacle && `The rollback restores no data, because clients could write during the update: ${gateObstacle}`,
    gate &&
      `Until the update has ended, ${gate.names.join(', ')} take no requests but those of each other, so that no confirmed write is taken back. Clients wait, at a route for up to 20 s`,
  ];
  const stop = `It stops until the changed services work, so that it confirms no write that a rollback discards. ${ROLLBACK_KEY}=keep prevents that`;
  const restart = 'It restarts before the update, so that the rollback point has what it keeps in memory, and no connection stays open';
  return [
    ...messages.flatMap((message) => (message ? { ...updated, message } : [])),
    ...waiting.map((name) => ({ ...updated, name, message: stop })),
    ...restarting.map((name) => ({ ...updated, name, message: restart })),
  ];
}
