-- Ends a fast path that has made `count` messages ready: tells other nodes of those for which the caller wakes nobody.

if heard ~= '-' and heard ~= ARGV[4] then
  local unclaimed = count - (string.match(ARGV[4], '^%S+ (%d+)') or 0)
  if unclaimed > 0 then
    -- include: waiters
    local s = { kind = kind, heard = heard }
    ring(s, unclaimed)
    if s.heard ~= heard then
      call('HSET', STATE, 'core', string.sub(core, 1, #core - #heard) .. s.heard)
    end
  end
end
