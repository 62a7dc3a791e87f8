import { z } from 'zod';
import { configMap, nullableList, patch, type Shape, struct, text } from '../values/go-json.schema.js';
import type {
  NetworkZonePut,
  NetworkZoneRecordEntry,
  NetworkZoneRecordPut,
  NetworkZoneRecordsPost,
  NetworkZonesPost,
} from './network-zone.js';

const zonePutFields = {
  description: text,
  config: configMap,
} satisfies Shape<NetworkZonePut>;

const entryFields = {
  type: text,
  ttl: z
    .number()
    .int()
    .min(0)
    .nullish()
    .transform((value) => value ?? 0),
  value: text,
} satisfies Shape<NetworkZoneRecordEntry>;

const recordPutFields = {
  description: text,
  entries: nullableList(struct<NetworkZoneRecordEntry>(entryFields)),
  config: configMap,
} satisfies Shape<NetworkZoneRecordPut>;

export const NetworkZonesPostSchema = struct<NetworkZonesPost>({ ...zonePutFields, name: text });
export const NetworkZonePutSchema = struct<NetworkZonePut>(zonePutFields);
export const NetworkZonePutPatchSchema = patch<NetworkZonePut>(zonePutFields);
export const NetworkZoneRecordsPostSchema = struct<NetworkZoneRecordsPost>({ ...recordPutFields, name: text });
export const NetworkZoneRecordPutSchema = struct<NetworkZoneRecordPut>(recordPutFields);
export const NetworkZoneRecordPutPatchSchema = patch<NetworkZoneRecordPut>(recordPutFields);
