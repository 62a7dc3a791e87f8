import type { AuthTokensPost } from './auth-token.js';
import { onlyFields, struct, text, texts } from '../values/go-json.schema.js';

const fields = { name: text, description: text, groups: texts, expiry: text };

export const AuthTokensPostSchema = onlyFields(Object.keys(fields), struct<AuthTokensPost>(fields));
