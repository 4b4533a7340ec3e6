"""The notation of the rows' commands.

Commands are separated by "; ", and their words are quoted as in a shell. `[20: words]` repeats the words 20 times.
A placeholder has one value within an operation, but {r}, {m}, {e} and {v} have another in each repetition.

  {k}  one of the data's keys          {n}     the size
  {r}  a number from 1 to the size     {next}  the size plus {u}
  {m}  the name of element {r}         {u}     the number of the operation, from 1
  {e}  text of about 16 bytes          {j}     the number of the repetition, from 1
  {v}  text of about 100 bytes         {b}     0 or 1
  {s}  text of {n} bytes               {time}  a Unix time on the next day
  {x}  the longitude of element {r}    {sink}  the port of a spare server
  {y}  its latitude                    {answer1}  see Row.ask
"""
import functools
import re
import shlex

PLACEHOLDER = re.compile(r"\{(\w+)\}")
CONTAINERS = {"ACL", "CAPSTAN", "CLIENT", "CONFIG", "FUNCTION", "INFO", "JSON.DEBUG", "MEMORY", "OBJECT", "PUBSUB",
              "SCRIPT", "SLOWLOG", "XGROUP", "XINFO"}


def _repeated(group: re.Match[str]) -> str:
    return " ".join(re.sub(r"\{([rmev])\}", rf"{{\1_{number}}}", group[2]).replace("{j}", str(number))
                    for number in range(1, int(group[1]) + 1))


@functools.cache
def parse(template: str) -> list[list[str]]:
    """Returns the words of each command. In repetition 3, {r} has become {r_3}."""
    text = re.sub(r"\[(\d+): (.*?)\]", _repeated, template)
    return [shlex.split(command) for command in text.split("; ") if command]


def command_names(template: str) -> list[str]:
    """Names each command once, with its subcommand."""
    return list(dict.fromkeys(" ".join(words[:2 if words[0] in CONTAINERS else 1]) for words in parse(template)))
