import { expect, test } from '@jest/globals';
import { conflict, Fault } from './fault.js';
import { Undo } from './undo.js';

test('a failed change is undone newest step first, and keeps its error', async () => {
  const undone: string[] = [];
  const error = conflict('Name in use');
  const change = Undo.run(async (undo) => {
    for (const step of ['first', 'second']) undo.add(step, () => void undone.push(step));
    throw error;
  });
  await expect(change).rejects.toBe(error);
  expect(undone).toEqual(['second', 'first']);
});

test('a step that cannot be undone is named in the error, and the others still run', async () => {
  const undone: string[] = [];
  const change = Undo.run(async (undo) => {
    undo.add('delete the row', () => void undone.push('row'));
    undo.add('remove the volume', () => Promise.reject(new Fault('internal', 'dataset is busy')));
    throw conflict('Name in use');
  });
  await expect(change).rejects.toMatchObject({
    kind: 'conflict',
    message: 'Name in use. Could not undo all of it: remove the volume: dataset is busy',
  });
  expect(undone).toEqual(['row']);
});
