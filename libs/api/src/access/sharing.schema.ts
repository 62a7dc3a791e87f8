import { flag, onlyFields, type Shape, struct, text, textMap } from '../values/go-json.schema.js';
import type { AuthClientTokensPost, SharesPost } from './sharing.js';

const shareFields = {
  project: text,
  name: text,
  config: textMap,
  pool: text,
  network: text,
  existing_user: flag,
} satisfies Shape<SharesPost>;
export const SharesPostSchema = onlyFields(Object.keys(shareFields), struct<SharesPost>(shareFields));

export const AuthClientTokensPostSchema = onlyFields(['identity'], struct<AuthClientTokensPost>({ identity: text }));
