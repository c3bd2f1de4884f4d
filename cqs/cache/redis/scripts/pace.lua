-- The slots of a rate; cache/pace.py explains them. Times are in microseconds.

local SLACK_US, SECOND_US = 20000, 1000000

local function compute_interval(rate)
  return math.ceil(math.max(SECOND_US / rate, (SECOND_US + 2 * SLACK_US) / (math.ceil(rate) + 1)))
end

local function find_slot(last, interval)
  if now * 1000 - SLACK_US - interval <= last and last <= now * 1000 + SECOND_US then
    return last + interval
  end
  return now * 1000 - math.floor(SLACK_US / interval) * interval
end

-- Milliseconds until the slot, rounded up.
local function wait_for_slot(slot)
  return math.ceil((slot - now * 1000) / 1000)
end
