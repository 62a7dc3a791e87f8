import type { AuthGroupPost, AuthGroupPut, AuthGroupsPost, AuthRole } from './auth-group.js';
import { list, onlyFields, patch, type Shape, struct, text, texts } from '../values/go-json.schema.js';

const roleFields = { role: text, type: text, project: text, name: text } satisfies Shape<AuthRole>;
const role = onlyFields(Object.keys(roleFields), struct<AuthRole>(roleFields));
const putFields = { description: text, members: texts, roles: list(role) } satisfies Shape<AuthGroupPut>;
/** Clients send back the group that they read, with its name. */
const GROUP_FIELDS = ['name', ...Object.keys(putFields)];

export const AuthGroupsPostSchema = onlyFields(GROUP_FIELDS, struct<AuthGroupsPost>({ ...putFields, name: text }));
export const AuthGroupPostSchema = struct<AuthGroupPost>({ name: text });
export const AuthGroupPutSchema = onlyFields(GROUP_FIELDS, struct<AuthGroupPut>(putFields));
export const AuthGroupPutPatchSchema = onlyFields(GROUP_FIELDS, patch<AuthGroupPut>(putFields));
