"""A new user's first steps: ./capstan and the manual's examples."""
