/** Runs the commands of the manual as they are printed, each page on machines of its own. `test/manual/README.md` says how. */
import { mkdtempSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { machineFiles } from '../fixtures/machine.js';
import { SOURCE_KINDS } from '../fixtures/source-server.js';
import { pagesWithCommands } from '../manual/commands.js';
import { writeImageServer } from '../manual/image-server.js';
import { Lab } from '../manual/lab.js';
import { PageRun } from '../manual/page-run.js';
import { commandsToRun, PLANS } from '../manual/plans/all.js';

jest.setTimeout(1_800_000);

const images = mkdtempSync('/tmp/incus-ts-manual-images-');
const variables: Record<string, string> = {};

beforeAll(async () => {
  const machine = machineFiles();
  await writeImageServer(images, machine);
  variables['INCUS_AGENT_PATH'] = machine.agents;
  for (const { name, client, daemon, libraries } of SOURCE_KINDS) {
    const prefix = `STOCK_${name.toUpperCase()}`;
    Object.assign(variables, { [`${prefix}_CLIENT`]: client, [`${prefix}_DAEMON`]: daemon, [`${prefix}_LIBRARIES`]: libraries });
  }
});
afterAll(() => rmSync(images, { recursive: true, force: true }));

test.each(Object.entries(PLANS))('the commands of %s work', async (page, { setup }) => {
  const lab = new Lab(images, variables);
  try {
    await lab.start();
    const failures = await new PageRun(lab).run(setup, commandsToRun(page, pagesWithCommands().get(page) ?? []));
    expect(failures.join('\n\n')).toBe('');
  } finally {
    await lab.dispose();
  }
});
