import { expect, test } from '@jest/globals';
import { StepOutput } from './step-output.js';

async function writtenTo(isTTY: boolean): Promise<string> {
  let written = '';
  const output = new StepOutput({ isTTY, write: (text: string | Uint8Array) => Boolean((written += String(text))) });
  await output.during(async () => output.print('Moving'));
  output.print('Done');
  return written;
}

test('a terminal shows progress below the steps, and the progress is erased at the end', async () => {
  expect((await writtenTo(true)).split('\r\u001b[K')).toEqual(['', expect.stringMatching(/^Working: \d+s$/), 'Moving\n', 'Done\n']);
});

test('a pipe gets only the steps', async () => {
  expect(await writtenTo(false)).toBe('Moving\nDone\n');
});
