import { expect, test } from '@jest/globals';
import { unpackProgressOn } from './unpack-progress.js';

test('100% is reported once, even while files are still being written', () => {
  const told: unknown[] = [];
  const onProgress = unpackProgressOn({ updateMetadata: (changes) => void told.push(changes) });
  const processedBytes = 1;
  for (const percent of [20, 60]) onProgress({ percent, processedBytes, bytesPerSecond: 2048 });
  for (let file = 0; file < 400; file++) onProgress({ percent: 100, processedBytes, bytesPerSecond: 2048 });
  expect(told).toEqual([
    {
      create_instance_from_image_unpack_progress: 'Unpacking image: 100% (2.05kB/s)',
      progress: { percent: '100', speed: '2048', stage: 'create_instance_from_image_unpack' },
    },
  ]);
});
