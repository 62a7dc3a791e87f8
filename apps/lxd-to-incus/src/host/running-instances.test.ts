import { expect, test } from '@jest/globals';
import type { IncusClient } from '@incus/client/incus-client.js';
import { stopInstances } from './running-instances.js';

/** A source with one instance, which does not stop in time. */
function source(status: string): IncusClient {
  const instance = { project: 'default', name: 'web', expanded_config: {} };
  const client = {
    raw: (_method: string, path: string) =>
      Promise.resolve({
        envelope: { metadata: path.includes('recursion') ? [{ ...instance, status: 'Running' }] : { ...instance, status } },
      }),
    useProject: () => client,
    operation: (_method: string, _path: string, { force }: { readonly force?: boolean }) => ({
      wait: () => Promise.reject(new Error(force === true ? 'The instance is already stopped' : 'Failed shutting down instance')),
    }),
  };
  return client as unknown as IncusClient;
}

test('an instance that stops just before the forced stop does not fail the takeover', async () => {
  const running = [{ project: 'default', name: 'web' }];
  await stopInstances(source('Stopped'), running);
  await expect(stopInstances(source('Running'), running)).rejects.toThrow('already stopped');
});
