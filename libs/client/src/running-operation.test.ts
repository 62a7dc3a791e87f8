import { expect, test } from '@jest/globals';
import type { Operation } from '@incus/api/server/operation.js';
import { ApiError } from './api-error.js';
import { type OperationClient, RunningOperation } from './running-operation.js';

const RUNNING = { id: 'a', status: 'Running', status_code: 103, err: '', metadata: null } as Operation;

function waitForExpired(inHistory: Operation | undefined): Promise<Operation> {
  const get = async (url: string): Promise<unknown> => {
    if (url !== '/1.0/x-operations/a' || inHistory === undefined) throw new ApiError(404, 'Operation not found');
    return { value: inHistory, etag: '' };
  };
  return new RunningOperation({ get } as OperationClient, RUNNING).wait();
}

test('a wait that comes after the operation has expired gets the outcome from the history', async () => {
  const succeeded = { ...RUNNING, status: 'Success', status_code: 200, metadata: { return: 3 } };
  expect(await waitForExpired(succeeded)).toEqual(succeeded);
  await expect(waitForExpired({ ...RUNNING, status: 'Failure', status_code: 400, err: 'No room' })).rejects.toThrow('No room');
  await expect(waitForExpired(undefined)).rejects.toThrow('It may have succeeded');
});
