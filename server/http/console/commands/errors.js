// Rewords the refusals of POST /command for the command line, whose user has never seen that request's parameters.
import { ApiError } from "../common/api.js";
import { joinWords } from "../common/words.js";

// By the name of a command that has answered NEEDS_CONNECTION.
const ADVICE = [
  [/^select$/, "SELECT takes one database number, from 0 to 15"],
  [/^(multi|exec|discard)$/, "type MULTI, EXEC and DISCARD alone, and choose the level in Level"],
  [/^consistency$/, "the console keeps only a level; put options before a command, as in CONSISTENCY LOCAL W 2 DEL k"],
  [/^auth$/, "to change the user, use Log in or Log out at the top of the page"],
];

function reworded(code, message) {
  if (code === "NEEDS_CONNECTION") {
    const [, name] = message.match(/^'(.*?)'/);
    const advice = ADVICE.find(([pattern]) => pattern.test(name))?.[1];
    return advice ?? `${name.toUpperCase().replace("|", " ")} needs a connection of its own; use a Redis client`;
  }
  return message
    .replace(/^'commands' takes at most (\d+) items/, "the console takes at most $1 commands in a transaction")
    .replace(/^the JSON body has too many elements/, "the console cannot send so many arguments; use a Redis client");
}

// `commands` are those of the request.
export function promptError(error, commands) {
  if (!["BAD_REQUEST", "NEEDS_CONNECTION", "TOO_LARGE"].includes(error.code)) return error;
  const [, index, message] = error.message.match(/^(?:commands\[(\d+)\]: )?([^]*)$/);
  const context = index ? `the transaction was discarded because of ${joinWords(commands[index])}: ` : "";
  return new ApiError({ code: "ERR", error: context + reworded(error.code, message), applied: error.applied });
}
