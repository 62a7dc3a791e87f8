import { type Shape, configMap, devicesMap, patch, struct, text } from '../values/go-json.schema.js';
import type { ProfilePost, ProfilePut, ProfilesPost } from './profile.js';

const profilePutFields = {
  config: configMap,
  description: text,
  devices: devicesMap,
} satisfies Shape<ProfilePut>;

const profilesPostFields = {
  ...profilePutFields,
  name: text,
} satisfies Shape<ProfilesPost>;

const profilePostFields = {
  name: text,
} satisfies Shape<ProfilePost>;

export const ProfilesPostSchema = struct<ProfilesPost>(profilesPostFields);
export const ProfilePostSchema = struct<ProfilePost>(profilePostFields);
export const ProfilePutSchema = struct<ProfilePut>(profilePutFields);
export const ProfilePutPatchSchema = patch<ProfilePut>(profilePutFields);
