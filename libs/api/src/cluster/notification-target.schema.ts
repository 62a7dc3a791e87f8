import { configMap, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type { NotificationTargetPut, NotificationTargetsPost } from './notification-target.js';

const putFields = { description: text, config: configMap, secrets: configMap } satisfies Shape<NotificationTargetPut>;

export const NotificationTargetsPostSchema = struct<NotificationTargetsPost>({ ...putFields, name: text, type: text });
export const NotificationTargetPutSchema = struct<NotificationTargetPut>(putFields);
export const NotificationTargetPatchSchema = patch<NotificationTargetPut>(putFields);
