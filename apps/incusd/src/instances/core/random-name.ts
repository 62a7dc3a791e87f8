import { randomInt } from 'node:crypto';

const ADJECTIVES =
  'able agile amber apt azure bold brave brief bright brisk calm candid clear clever cool cosmic crisp deft eager early fair fast fine firm fond fresh gentle glad golden good grand happy hardy honest humble jolly keen kind lively loyal lucky mellow merry mild modest neat nimble noble novel plain polite prime proud pure quick quiet rapid rare ready rich robust rosy royal sage sharp shiny silent silver simple sleek smart smooth snug solid sound spry stable steady still stout sturdy subtle sunny sure swift tidy tough true upbeat vast vivid warm wise witty young zesty'.split(
    ' ',
  );
const NOUNS =
  'ant badger bass bat bear beaver bee bison bobcat buck bull calf camel carp cat cicada clam cobra cod colt condor coral cougar crab crane cricket crow deer dingo dodo dog dove duck eagle eel egret elk emu falcon finch fish flea fox frog gecko ghost goat goose grouse gull hare hawk hen heron horse hound ibex jackal jay kid kite koala lamb lark lemur lion lizard llama loon lynx mantis marlin mink mole monkey moose moth mouse mule newt ocelot octopus orca otter owl ox oyster panda parrot perch pigeon pony puma quail ram raptor raven ray robin rooster salmon seal shark shrew shrimp skink skunk snail snake sparrow spider squid stag stork swan tapir teal tiger toad trout tuna turkey turtle viper vole walrus wasp weasel whale wolf wombat wren yak zebra'.split(
    ' ',
  );

/** A name such as `brisk-otter`, for an instance that is created without one. */
export const randomName = (): string => `${ADJECTIVES[randomInt(ADJECTIVES.length)]}-${NOUNS[randomInt(NOUNS.length)]}`;
