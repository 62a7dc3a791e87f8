import { add, BLANK, type Bucket, get, LOCAL_POOLS, type Place, requireThat, take, volumeKey, type World } from '../world.js';
import { newFile } from './exports.js';
import { type Choice, onMember, type Step, type StepKind } from './step.js';

const newPlace = (choice: Choice): Place => ({ ...choice.instancePlace(), name: choice.name('bucket', 2), pool: choice.of(LOCAL_POOLS) });
const oneOf = (choice: Choice): Bucket => choice.of(Object.values(choice.world.buckets));

function put(world: World, bucket: Bucket): void {
  get(world.members, bucket.member);
  requireThat(!Object.values(world.buckets).some(({ name, member }) => name === bucket.name && member === bucket.member), 'a free name');
  add(world.buckets, volumeKey(bucket), bucket);
}

export const deleteBucket = (place: Place): Step => ({
  command: `storage bucket delete ${place.pool} ${place.name} ${onMember(place)}`,
  effect: (world) => take(world.buckets, volumeKey(place)),
});

export const importBucket = (file: string, place: Place): Step => ({
  command: `storage bucket import ${place.pool} ${file} ${place.name} ${onMember(place)}`,
  effect(world, archive) {
    const saved = get(archive.bucketExports, file);
    const neighbours = Object.values(world.buckets).filter(({ member }) => member === place.member);
    requireThat(!neighbours.some(({ hints }) => hints.accessKey === saved.hints.accessKey), 'an access key that is free on the member');
    put(world, { ...saved, ...place });
  },
});

const BUCKETS = '/1.0/storage-pools/{poolName}/buckets';

export const BUCKET_STEPS: Record<string, StepKind> = {
  'create a bucket': {
    weight: 1,
    route: `POST ${BUCKETS}`,
    choose(choice) {
      const place = newPlace(choice);
      return {
        command: `storage bucket create ${place.pool} ${place.name} ${onMember(place)}`,
        effect: (world) => put(world, { ...place, type: 'bucket', marker: BLANK, hints: {} }),
      };
    },
  },
  'delete a bucket': { weight: 2, route: `DELETE ${BUCKETS}/{bucketName}`, choose: (choice) => deleteBucket(oneOf(choice)) },
  'export a bucket': {
    weight: 2,
    route: `POST ${BUCKETS}/{bucketName}/backups`,
    choose(choice) {
      const [place, file] = [oneOf(choice), newFile(choice)];
      return {
        command: `storage bucket export ${place.pool} ${place.name} ${file} --force ${onMember(place)}`,
        effect: (world, archive) => (archive.bucketExports[file] = { ...get(world.buckets, volumeKey(place)) }),
      };
    },
  },
  'import a bucket': { weight: 1, choose: (choice) => importBucket(choice.keyOf(choice.archive.bucketExports), newPlace(choice)) },
};
