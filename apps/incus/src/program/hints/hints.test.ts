import { expect, test } from '@jest/globals';
import { CodedError } from '../../coded-error.js';
import { COMMANDS } from '../../commands/tree.js';
import { hintsFor } from './hints.js';

async function commandsFor(error: Error): Promise<(string | undefined)[]> {
  const command = await COMMANDS.find(({ name }) => name === 'alias')!.load();
  return hintsFor(error, error.message, { names: ['alias'], command, argv: [] }).map((action) => action.command);
}

test('a hint follows the code in any wording, also through an error that repeats the message', async () => {
  const cause = new CodedError('unknown-alias', 'No such shortcut');
  expect(await commandsFor(cause)).toEqual(['incus alias list']);
  expect(await commandsFor(new Error('Failed: No such shortcut', { cause }))).toEqual(['incus alias list']);
  expect(await commandsFor(new Error('Something else', { cause }))).toEqual([]);
});

test("a server's text gets its hint without a code", async () => {
  expect(await commandsFor(new Error("This server isn't part of a cluster"))).toEqual(['incus cluster enable NAME']);
});

test("a forward's invalid target gets no hint about paths", async () => {
  const command = await COMMANDS.find(({ name }) => name === 'network')!.load();
  const error = new Error('Invalid target address in port specification 0');
  expect(hintsFor(error, error.message, { names: ['network'], command, argv: [] }).map(({ label }) => label)).toEqual(['Help']);
});
