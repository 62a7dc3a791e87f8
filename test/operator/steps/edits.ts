/** PATCH and PUT of a field that the model does not keep. It must read back, and nothing else may change. */
import type { Choice, StepKind } from './step.js';
import { query } from '../query.js';
import { aBucket, anInstance, aSnapshot, aVolume, BUCKET, INSTANCE, oneOf, type Target, VOLUME } from './targets.js';

const description = (choice: Choice): object => ({ description: choice.name('n', 1000) });
/** Later than every jump of a clock. */
const expiry = (choice: Choice): object => ({ expires_at: `${choice.name('220', 9)}-01-01T00:00:00Z` });

function edit(path: string, chooseTarget: (choice: Choice) => Target, chooseFields = description): StepKind {
  return {
    weight: 1,
    route: `PATCH ${path}`,
    laterRoutes: [`PUT ${path}`],
    choose(choice) {
      const target = chooseTarget(choice);
      const patched = chooseFields(choice);
      const replaced = chooseFields(choice);
      return {
        command: query('PATCH', target.url(), patched),
        effect: (world) => target.find(world),
        async followUp(then) {
          await then.expectFields(target.url(), patched);
          const whole = await then.read<{ config?: object }>(target.url());
          await then.send('PUT', target.url(), { ...whole, ...replaced });
          await then.expectFields(target.url(), { ...(whole.config && { config: whole.config }), ...replaced });
        },
      };
    },
  };
}

function metadata(choice: Choice): Target {
  const instance = anInstance(choice);
  return { ...instance, url: () => instance.url('/metadata') };
}

export const EDIT_STEPS: Record<string, StepKind> = {
  'edit a snapshot': edit(`${INSTANCE}/snapshots/{snapshotName}`, (choice) => aSnapshot(choice, anInstance), expiry),
  'edit the metadata': edit(`${INSTANCE}/metadata`, metadata, (choice) => ({ expiry_date: Number(choice.name('', 1000)) })),
  'edit a volume': edit(VOLUME, aVolume),
  'edit a snapshot of a volume': edit(`${VOLUME}/snapshots/{snapshotName}`, (choice) => aSnapshot(choice, aVolume)),
  'edit a bucket': edit(BUCKET, aBucket),
  'edit a profile': edit('/1.0/profiles/{name}', (choice) => oneOf(choice, 'profiles')),
  'edit a network': edit('/1.0/networks/{networkName}', (choice) => oneOf(choice, 'networks')),
};
