from palaver_core import MembershipTable

mine, yours = MembershipTable("mine"), MembershipTable("yours")
yours.update("carol", incarnation=3, status="suspect", now=1.0)

news = mine.merge(yours, now=1.0)  # a table or its snapshot in, the changed rows out
assert news == {"yours": (0, "alive", 0.0), "carol": (3, "suspect", 0.0)}
assert mine.merge(yours.snapshot(), now=2.0) == {}  # again: nothing new

yours.merge(mine.snapshot(), now=2.0)
assert mine.root == yours.root
