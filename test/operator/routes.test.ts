import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { ROOT } from '../harness/root.js';
import { matches, ROUTES_WITHOUT_STEP } from './routes.js';
import { STEP_KINDS } from './steps/all.js';
import { STACK_STEPS } from './stacks/stack-steps.js';

const { paths } = JSON.parse(readFileSync(join(ROOT, 'docs/reference/openapi.json'), 'utf8')) as { paths: Record<string, object> };
const writing = Object.entries(paths).flatMap(([path, methods]) =>
  ['POST', 'PUT', 'PATCH', 'DELETE'].filter((method) => method.toLowerCase() in methods).map((method) => `${method} ${path}`),
);
const ofSteps = [
  ...Object.values({ ...STEP_KINDS, ...STACK_STEPS }).flatMap(({ route }) => route ?? []),
  ...Object.values(STEP_KINDS).flatMap(({ laterRoutes = [] }) => laterRoutes),
];
const listed = Object.values(ROUTES_WITHOUT_STEP).flat();

test('each route that writes is a step in test/operator/steps, or has a reason in test/operator/routes.ts', () => {
  expect(writing.filter((route) => !ofSteps.includes(route) && !listed.some((pattern) => matches(pattern, route)))).toEqual([]);
});

test('the routes of steps and of reasons exist', () => {
  expect(ofSteps.filter((route) => !writing.includes(route))).toEqual([]);
  expect(listed.filter((pattern) => !writing.some((route) => matches(pattern, route)))).toEqual([]);
});

test('the route of a step has no reason', () => {
  expect(ofSteps.filter((route) => listed.some((pattern) => matches(pattern, route)))).toEqual([]);
});
