"""Lua scripts and function libraries."""

WRITE_AND_LOOP = "redis.call('set', 'written', 1) redis.call('publish', 'news', 'lost') while true do end"


def library(name, body):
    return "#!lua name=%s\nredis.register_function('%s', function(keys, args) %s end)" % (name, name, body)
