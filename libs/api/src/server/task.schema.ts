import { onlyFields, type Shape, struct, text } from '../values/go-json.schema.js';
import type { EmptyPoolPost, RetireMemberPost } from './task.js';

const ofPool = { pool: text, target_pool: text } satisfies Shape<EmptyPoolPost>;
const ofMember = { successor: text } satisfies Shape<RetireMemberPost>;

export const EmptyPoolPostSchema = onlyFields(Object.keys(ofPool), struct<EmptyPoolPost>(ofPool));

export const RetireMemberPostSchema = onlyFields(Object.keys(ofMember), struct<RetireMemberPost>(ofMember));
